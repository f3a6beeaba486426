//! Makes a client from explicit settings, environment variables and saved logins, in that order of
//! precedence.

use std::{
    ffi::OsString,
    io,
    path::{Path, PathBuf},
};

use ringfence_input::typed;

use super::{endpoints, endpoints::Endpoints, logins};
use crate::{
    call::{Error, Result},
    session::{Client, ClientBuilder, LOCAL_ENDPOINTS},
    wire::{Credentials, TlsOptions},
};

/// Maximum size of a PEM input, so that an endless stream such as `/dev/zero` can't exhaust memory.
const PEM_BYTES_MAX: u64 = 1 << 20;

/// How to reach a cluster. Use it with a [`Login`](super::Login) instead of
/// [`Client::from_environment`] to override a variable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `RINGFENCE_ENDPOINTS`: the members. The default is the local cluster.
    pub endpoints: Option<Endpoints>,
    /// `RINGFENCE_CACERT`: a PEM file with the CAs of the members' certificates. Switches TLS on.
    pub cacert: Option<PathBuf>,
    /// `RINGFENCE_CERT`: a PEM file with this client's certificate.
    pub cert: Option<PathBuf>,
    /// `RINGFENCE_CERT_KEY`: a PEM file with the key of that certificate.
    pub cert_key: Option<PathBuf>,
    /// `RINGFENCE_CREDENTIALS`: a file with a token. The default is the token that
    /// `ringfence login` saved for these members.
    pub credentials: Option<PathBuf>,
}

/// Why settings can't be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// A variable is malformed. The message names it.
    #[error("{0}")]
    Variable(String),
    /// An endpoint asks for TLS, and no CA is given.
    #[error("an endpoint with https needs `cacert` or RINGFENCE_CACERT, the CAs of the members' certificates")]
    HttpsWithoutCa,
    /// A client certificate is given, and no CA.
    #[error("a client certificate needs `cacert` or RINGFENCE_CACERT, the CAs of the members' certificates")]
    CertificateWithoutCa,
    /// A certificate is given without its key, or a key without its certificate.
    #[error("a certificate (RINGFENCE_CERT) and its key (RINGFENCE_CERT_KEY) belong together: give both, or neither")]
    IncompleteIdentity,
    /// A user is given without a password's file, or the other way round.
    #[error("a user (RINGFENCE_USER) and its password's file (RINGFENCE_PASSWORD_FILE) belong together")]
    IncompleteLogin,
    /// A token's file is given beside a user or a password's file.
    #[error("give either a token's file (`credentials`), or a user and its password's file")]
    TokenAndPassword,
    /// A file or pipe can't be read.
    #[error("{}: {source}", file.display())]
    Unreadable {
        /// The file's path.
        file: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

impl From<SettingsError> for Error {
    fn from(error: SettingsError) -> Self {
        Self::InvalidArgument { message: error.to_string() }
    }
}

impl Settings {
    /// Fills each unset field from its environment variable.
    ///
    /// # Errors
    /// [`SettingsError::Variable`].
    pub fn or_environment(self) -> Result<Self, SettingsError> {
        self.or_variables(|name| std::env::var_os(name))
    }

    pub(super) fn or_variables(mut self, variable: impl Fn(&str) -> Option<OsString>) -> Result<Self, SettingsError> {
        let name = "RINGFENCE_ENDPOINTS";
        if let (None, Some(list)) = (&self.endpoints, variable(name)) {
            let parsed = endpoints::parse(&list.to_string_lossy());
            self.endpoints = Some(parsed.map_err(|error| SettingsError::Variable(error.describe(name)))?);
        }
        for (name, field) in [
            ("RINGFENCE_CACERT", &mut self.cacert),
            ("RINGFENCE_CERT", &mut self.cert),
            ("RINGFENCE_CERT_KEY", &mut self.cert_key),
            ("RINGFENCE_CREDENTIALS", &mut self.credentials),
        ] {
            if let (None, Some(path)) = (&field, variable(name)) {
                *field = Some(typed::file(&path).map_err(|why| SettingsError::Variable(format!("{name} {why}")))?);
            }
        }
        Ok(self)
    }

    /// The members' URLs, with the scheme that the client uses.
    pub fn urls(&self) -> Endpoints {
        let given = self.endpoints.clone().unwrap_or_else(|| Endpoints(LOCAL_ENDPOINTS.map(str::to_owned).into()));
        if self.cacert.is_some() { given.with_tls() } else { given }
    }

    /// The file whose token the client sends, if there is one.
    pub fn token_file(&self) -> Option<PathBuf> {
        self.credentials.clone().or_else(|| logins::find(&self.urls().0))
    }

    /// A builder with these endpoints, certificates and credentials.
    ///
    /// # Errors
    /// Fails if the TLS settings are incomplete, or if they name a pipe that can't be read.
    pub fn builder(&self) -> Result<ClientBuilder, SettingsError> {
        let Endpoints(urls) = self.urls();
        let mut builder = Client::builder(&urls);
        if let Some(tls) = self.tls()? {
            builder = builder.tls(tls);
        } else if urls.iter().any(|url| url.starts_with("https:")) {
            return Err(SettingsError::HttpsWithoutCa);
        }
        if let Some(file) = self.token_file() {
            builder = builder.credentials(Credentials::token_file(file));
        }
        Ok(builder)
    }

    fn tls(&self) -> Result<Option<TlsOptions>, SettingsError> {
        let options = match &self.cacert {
            None if self.cert.is_none() && self.cert_key.is_none() => return Ok(None),
            None => return Err(SettingsError::CertificateWithoutCa),
            Some(ca) if is_stream(ca) => TlsOptions::new().ca_pem(read(ca)?),
            Some(ca) => TlsOptions::new().ca_file(ca),
        };
        Ok(Some(match (&self.cert, &self.cert_key) {
            (None, None) => options,
            (Some(cert), Some(key)) if is_stream(cert) || is_stream(key) => {
                options.identity_pem(read(cert)?, read(key)?)
            }
            (Some(cert), Some(key)) => options.identity_files(cert, key),
            _ => return Err(SettingsError::IncompleteIdentity),
        }))
    }
}

/// Whether the path is a pipe or standard input. The client can read those only once, whereas it
/// rereads regular files to pick up renewed certificates.
fn is_stream(path: &Path) -> bool {
    path == Path::new("-") || std::fs::metadata(path).is_ok_and(|kind| !kind.is_file() && !kind.is_dir())
}

fn read(path: &Path) -> Result<Vec<u8>, SettingsError> {
    ringfence_input::read(path, PEM_BYTES_MAX).map_err(|source| SettingsError::Unreadable { file: path.into(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(settings: Settings, variables: &[(&str, &str)]) -> Result<Settings, SettingsError> {
        settings.or_variables(|name| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| value.into()))
    }

    #[test]
    fn explicit_settings_win_over_variables() {
        let explicit = Settings { credentials: Some("mine".into()), ..Settings::default() };
        let variables =
            [("RINGFENCE_ENDPOINTS", "db:1,2\r"), ("RINGFENCE_CACERT", "\"ca.pem\""), ("RINGFENCE_CREDENTIALS", "x")];
        let settings = fill(explicit, &variables).unwrap();
        assert_eq!(settings.urls().0, ["https://db:1", "https://db:2"]);
        assert_eq!((settings.token_file(), settings.cacert), (Some("mine".into()), Some("ca.pem".into())));
        assert_eq!(Ok(Settings::default().urls()), endpoints::parse(endpoints::DEFAULT));
    }

    #[test]
    fn errors_name_the_variable_to_change() {
        for (variables, named) in [
            (&[("RINGFENCE_ENDPOINTS", "db")][..], "`db` in RINGFENCE_ENDPOINTS"),
            (&[("RINGFENCE_ENDPOINTS", "https://db:1")], "RINGFENCE_CACERT"),
            (&[("RINGFENCE_CERT", "me.pem")], "RINGFENCE_CACERT"),
            (&[("RINGFENCE_CACERT", "ca.pem"), ("RINGFENCE_CERT", "me.pem")], "RINGFENCE_CERT_KEY"),
            (&[("RINGFENCE_CREDENTIALS", "")], "RINGFENCE_CREDENTIALS"),
        ] {
            let error = fill(Settings::default(), variables).and_then(|settings| settings.builder()).unwrap_err();
            assert!(error.to_string().contains(named), "{error}");
        }
    }
}
