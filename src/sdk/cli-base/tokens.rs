//! Stores the tokens from `ringfence login`. Each endpoint has its own token file, so that no token
//! is sent to another cluster.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
pub use ringfence_client::environment::logins::find;
use ringfence_client::environment::logins::{directory, name};
use serde_json::Value;

use crate::output::failure::Failure;
use crate::output::next_step::CLOSED_PORT;
use crate::output::{duration, escape, wall_time};

/// Commands warn this long before a token expires. For a short-lived token, they warn only in the
/// last quarter of the token's lifetime.
const WARNING_TIME: Duration = Duration::from_secs(7 * 24 * 3600);
const LOG_IN: &str = "`ringfence login NAME` saves a token there; a program names its token file with --credentials FILE or \
                      RINGFENCE_CREDENTIALS";

/// A token's unverified contents. Only the cluster can tell whether the token is valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The user that the token identifies.
    pub user: String,
    /// The expiry, in milliseconds since 1970.
    pub until_wall_ms: u64,
}

impl Token {
    /// Parses a Ringfence token or a JWT. Returns `None` for any other format, and for a token
    /// without an expiry.
    pub fn read(token: &str) -> Option<Self> {
        let mut parts = token.trim().split('.');
        let first = parts.next()?;
        let said = URL_SAFE_NO_PAD.decode(parts.next()?).ok()?;
        let (user, until_s) = if first == "rf" {
            let (until, user) = said.split_first_chunk()?;
            (String::from_utf8(user.to_vec()).ok()?, u64::from_be_bytes(*until))
        } else {
            let claims: Value = serde_json::from_slice(&said).ok()?;
            (claims.get("sub")?.as_str()?.to_owned(), claims.get("exp")?.as_f64()? as u64)
        };
        Some(Self { user, until_wall_ms: until_s.saturating_mul(1000) })
    }

    /// Returns the time until the token expires.
    pub fn left(&self) -> Duration {
        let until = UNIX_EPOCH.checked_add(Duration::from_millis(self.until_wall_ms));
        until.and_then(|until| until.duration_since(SystemTime::now()).ok()).unwrap_or_default()
    }
}

/// The token with which this program authenticates.
#[derive(Debug, Clone)]
pub struct Login {
    /// The token's file, or `None` if no user is logged in.
    pub file: Option<PathBuf>,
    /// The password's file, if the program logs in by itself.
    pub password_file: Option<PathBuf>,
}

impl Login {
    /// Reads the token's unverified contents.
    pub fn token(&self) -> Option<Token> {
        Token::read(&fs::read_to_string(self.file.as_ref()?).ok()?)
    }

    /// Returns a warning if the token expires soon.
    pub fn warning(&self) -> Option<String> {
        let (file, token) = (self.file.as_ref()?, self.token()?);
        let given = fs::metadata(file).ok()?.modified().ok()?;
        let left = token.left();
        let life = left + given.elapsed().unwrap_or_default();
        let is_near = !left.is_zero() && left < WARNING_TIME.min(life / 4);
        is_near.then(|| {
            let (user, left) = (escape(token.user.as_bytes()), duration(left.as_secs() * 1000));
            format!("the login of {user} ends in {left}: `ringfence login {user}` extends it ({})", file.display())
        })
    }

    /// Explains a refusal that is due to a missing, unreadable or expired token. A client with a
    /// certificate needs no token.
    pub fn explain(&self, failure: Failure, endpoints: &[String], has_certificate: bool) -> Failure {
        let Some(file) = &self.file else {
            if failure.reason == "UNIDENTIFIED" && self.password_file.is_some() {
                return failure.next("check RINGFENCE_USER and RINGFENCE_PASSWORD_FILE, which override a saved login");
            }
            let needs_login = failure.reason == "FORBIDDEN" && failure.next != CLOSED_PORT;
            if !needs_login || has_certificate || self.password_file.is_some() {
                return failure;
            }
            let members: Vec<String> = endpoints.iter().map(|endpoint| name(endpoint)).collect();
            // The cluster's message has the form "X may not …". Replace its beginning with a
            // statement that nobody is logged in.
            let refused = failure.message.split_once(" may not ").map_or(&*failure.message, |(_, what)| what);
            let message = format!(
                "nobody is logged in for {}, and without a login you may not {refused}; {}",
                members.join(", "),
                looked_in()
            );
            return Failure { message, ..failure }.next(LOG_IN);
        };
        let text = match fs::read_to_string(file) {
            Ok(text) => text,
            Err(error) => {
                let message = format!("the token in {} can't be read: {error}", file.display());
                return Failure { message, ..failure }
                    .next("name a file that has one, or log in: `ringfence login NAME`");
            }
        };
        match Token::read(&text) {
            Some(token) if failure.reason == "UNIDENTIFIED" && token.left().is_zero() => {
                let (user, end) = (escape(token.user.as_bytes()), wall_time(token.until_wall_ms));
                let message = format!("the login of {user} ended at {end} ({})", file.display());
                Failure { message, ..failure }.next(format!("`ringfence login {user}` gets another token"))
            }
            _ => failure,
        }
    }
}

/// Says where this program looked for a token without finding one.
fn looked_in() -> String {
    let Some(directory) = directory() else {
        return "there is no HOME to look for a token in".to_owned();
    };
    let files = fs::read_dir(&directory).into_iter().flatten().flatten();
    let mut others: Vec<String> = files.map(|file| escape(file.file_name().as_encoded_bytes())).collect();
    others.sort();
    others.truncate(5);
    let place = directory.display();
    if others.is_empty() {
        return format!("there is no token in {place}");
    }
    format!("{place} has tokens only for {}", others.join(", "))
}

/// Saves a token for these endpoints, in files that only this user can read.
pub fn keep(endpoints: &[String], token: &str) -> io::Result<()> {
    let directory = directory().ok_or_else(|| io::Error::other("there is no HOME to save the token in"))?;
    DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
    endpoints.iter().try_for_each(|endpoint| write(&directory.join(name(endpoint)), token))
}

/// Atomically writes a token to a file that only this user can read.
pub fn write(file: &Path, token: &str) -> io::Result<()> {
    let mut new = file.as_os_str().to_owned();
    new.push(".new");
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut written = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
    written.write_all(format!("{token}\n").as_bytes())?;
    fs::rename(new, file)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_token_reveals_its_user_and_expiry() {
        let said = [&1_800_000_000_u64.to_be_bytes()[..], b"web"].concat();
        let own = format!("rf.{}.c2lnbmVk\n", URL_SAFE_NO_PAD.encode(said));
        let jwt = format!("e30.{}.c2lnbmVk", URL_SAFE_NO_PAD.encode(r#"{"sub":"web","exp":1800000000}"#));
        for token in [own, jwt] {
            assert_eq!(Token::read(&token), Some(Token { user: "web".to_owned(), until_wall_ms: 1_800_000_000_000 }));
        }
        for token in ["", "rfm.abc", "rf.!.x", "e30.e30.x"] {
            assert_eq!(Token::read(token), None, "{token}");
        }
    }

    #[test]
    fn a_token_file_is_readable_only_by_its_owner() {
        let place = tempfile::tempdir().expect("a directory");
        let file = place.path().join(name("http://127.0.0.1:7601"));
        fs::write(&file, "old").expect("writes");
        write(&file, "new").expect("writes");
        assert_eq!(fs::read_to_string(&file).expect("reads"), "new\n");
        assert_eq!(fs::metadata(&file).expect("is there").permissions().mode() & 0o777, 0o600);
    }
}
