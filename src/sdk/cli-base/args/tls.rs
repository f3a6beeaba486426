//! TLS options for connections to the members.

use std::path::PathBuf;

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};
use ringfence_input::typed;

/// Returns a parser for the name of an existing file, with or without quotes. Error messages begin
/// with `option`.
pub fn file(option: &'static str) -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().try_map(move |name| typed::file(&name).map_err(|why| format!("{option} {why}")))
}

/// The files for TLS. If a CA is given, the client never connects in plain text.
#[derive(Debug, Clone, Default, Args)]
pub struct TlsArgs {
    /// CAs of the members' certificates, a PEM file; enables TLS.
    #[arg(long, global = true, env = "RINGFENCE_CACERT", value_name = "FILE", value_parser = file("--cacert or RINGFENCE_CACERT"))]
    pub cacert: Option<PathBuf>,
    /// This client's certificate, a PEM file, for members that require one. Needs --cert-key.
    #[arg(long, global = true, env = "RINGFENCE_CERT", value_name = "FILE", value_parser = file("--cert or RINGFENCE_CERT"))]
    pub cert: Option<PathBuf>,
    /// The certificate's key, a PEM file.
    // Not named `--key`, because `ringfence watch` has an option of that name.
    #[arg(long, global = true, env = "RINGFENCE_CERT_KEY", value_name = "FILE", value_parser = file("--cert-key or RINGFENCE_CERT_KEY"))]
    pub cert_key: Option<PathBuf>,
}

impl TlsArgs {
    /// Returns environment variables that pass these files to a child process. The paths are
    /// absolute, because the child may run in another directory.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let given = [
            ("RINGFENCE_CACERT", &self.cacert),
            ("RINGFENCE_CERT", &self.cert),
            ("RINGFENCE_CERT_KEY", &self.cert_key),
        ];
        let files = given.into_iter().filter_map(|(name, path)| {
            let path = path.as_ref()?;
            let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            Some((name, path.to_str()?.to_owned()))
        });
        files.collect()
    }
}
