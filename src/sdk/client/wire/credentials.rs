//! Bearer tokens. A client can identify itself with a token as well as with a certificate.

use std::{
    fmt,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tonic::metadata::{Ascii, MetadataValue};

use super::password::PasswordFile;

/// The time between two reads of a token file, while the cluster accepts the token.
const REREAD_PAUSE: Duration = Duration::from_secs(5);

/// The prefix of a machine token's `authorization` value.
const MACHINE_TOKEN_PREFIX: &str = "Bearer rfm.";

/// A token that the client sends with each call: from [`Access::login`](crate::Access::login), or
/// from another issuer that the cluster trusts. See
/// [`ClientBuilder::credentials`](crate::ClientBuilder::credentials).
#[derive(Clone)]
pub struct Credentials {
    file: Option<PathBuf>,
    password: Option<PasswordFile>,
    current: Arc<Mutex<Current>>,
}

/// The value of an `authorization` header.
pub(super) type Authorization = MetadataValue<Ascii>;

#[derive(Default)]
struct Current {
    value: Option<MetadataValue<Ascii>>,
    read_at: Option<Instant>,
    /// When a read last found another token than the read before.
    renewed_at: Option<Instant>,
}

impl Current {
    fn set(&mut self, value: Option<Authorization>) {
        if self.read_at.is_some() && self.value != value {
            self.renewed_at = Some(Instant::now());
        }
        self.value = value;
    }
}

impl Credentials {
    /// Uses a fixed token.
    pub fn token(token: impl AsRef<str>) -> Self {
        let current = Current { value: value(token.as_ref()), ..Current::default() };
        Self { file: None, password: None, current: Arc::new(Mutex::new(current)) }
    }

    /// Uses the token in a file. The client rereads the file every few seconds, and whenever the
    /// cluster refuses the token. So the token can be renewed while the client runs.
    pub fn token_file(path: impl Into<PathBuf>) -> Self {
        Self { file: Some(path.into()), password: None, current: Arc::default() }
    }

    /// Makes the client log in by itself, with the password in a file: at its first call, about
    /// once a day, and whenever the cluster refuses its token. It reads the file again each time,
    /// so the password can change while the client runs.
    pub fn password_file(user: impl Into<String>, path: impl Into<PathBuf>) -> Self {
        let password = PasswordFile { user: user.into(), path: path.into() };
        Self { file: None, password: Some(password), current: Arc::default() }
    }

    /// Returns the credentials for a new client. A login's token must never reach the cluster of
    /// another client, so clients don't share it.
    pub(crate) fn for_new_client(self) -> Self {
        if self.password.is_some() { Self { current: Arc::default(), ..self } } else { self }
    }

    pub(crate) fn password(&self) -> Option<&PasswordFile> {
        self.password.as_ref()
    }

    pub(crate) fn set_token(&self, token: &str) {
        self.current.lock().set(value(token));
    }

    /// Whether this is a machine token, which is accepted only by the member that issued it.
    pub(super) fn is_machine_token(&self) -> bool {
        let value = self.authorization();
        value
            .as_ref()
            .and_then(|value| value.to_str().ok())
            .is_some_and(|value| value.starts_with(MACHINE_TOKEN_PREFIX))
    }

    /// Returns the current value of the `authorization` header. If the token file can't be read,
    /// the previous value stays.
    pub(crate) fn authorization(&self) -> Option<Authorization> {
        let mut current = self.current.lock();
        if let Some(file) = &self.file
            && current.read_at.is_none_or(|read_at| read_at.elapsed() >= REREAD_PAUSE)
        {
            match std::fs::read_to_string(file) {
                Ok(token) => current.set(value(&token)),
                Err(error) => tracing::warn!(file = %file.display(), %error, "the token can't be read"),
            }
            current.read_at = Some(Instant::now());
        }
        current.value.clone()
    }

    /// Rereads the file after the refusal of a call that began at `begun`. Returns true if the
    /// token has changed since then.
    pub(crate) fn reread(&self, begun: Instant) -> bool {
        let Some(file) = &self.file else { return false };
        let mut current = self.current.lock();
        // The file may be empty because another program is just writing it.
        if let Some(token) = std::fs::read_to_string(file).ok().and_then(|token| value(&token)) {
            current.set(Some(token));
        }
        current.renewed_at.is_some_and(|renewed| renewed >= begun)
    }
}

impl fmt::Debug for Credentials {
    /// Formats the credentials without the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.password.as_ref().map(|password| &password.user);
        f.debug_struct("Credentials").field("file", &self.file).field("user", &user).finish_non_exhaustive()
    }
}

fn value(token: &str) -> Option<MetadataValue<Ascii>> {
    let token = ringfence_input::values::trim(token);
    let mut value: MetadataValue<Ascii> = format!("Bearer {token}").parse().ok().filter(|_| !token.is_empty())?;
    value.set_sensitive(true);
    Some(value)
}
