//! The settings with which a client logs in by itself.

use std::{ffi::OsString, path::PathBuf};

use ringfence_input::typed;

use super::settings::{Settings, SettingsError};
use crate::{session::ClientBuilder, wire::Credentials};

const USER: &str = "RINGFENCE_USER";
const PASSWORD_FILE: &str = "RINGFENCE_PASSWORD_FILE";
const CREDENTIALS: &str = "RINGFENCE_CREDENTIALS";

/// A user, and the file with its password. They take the place of [`Settings::credentials`].
///
/// ```no_run
/// # use ringfence_client::environment::{Login, Settings};
/// # fn example() -> ringfence_client::Result<()> {
/// let (settings, login) = Login::default().or_environment(Settings::default())?;
/// let client = login.builder(&settings)?.build()?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Login {
    /// `RINGFENCE_USER`: the user's name.
    pub user: Option<String>,
    /// `RINGFENCE_PASSWORD_FILE`: a file with the user's password.
    pub password_file: Option<PathBuf>,
}

impl Login {
    /// Fills the unset fields of both from their environment variables. A field of this login wins
    /// over `RINGFENCE_CREDENTIALS`, and a token's file wins over this login's variables.
    ///
    /// # Errors
    /// [`SettingsError::Variable`].
    pub fn or_environment(self, settings: Settings) -> Result<(Settings, Self), SettingsError> {
        self.or_variables(settings, |name| std::env::var_os(name))
    }

    fn or_variables(
        mut self,
        settings: Settings,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<(Settings, Self), SettingsError> {
        let is_given = self != Self::default();
        let settings = settings.or_variables(|name| variable(name).filter(|_| !is_given || name != CREDENTIALS))?;
        if settings.credentials.is_some() {
            return Ok((settings, self));
        }
        if let (None, Some(user)) = (&self.user, variable(USER)) {
            let user = typed::value(&user.to_string_lossy(), typed::variable);
            self.user = Some(user.map_err(|why| SettingsError::Variable(format!("{USER} {why}")))?);
        }
        if let (None, Some(path)) = (&self.password_file, variable(PASSWORD_FILE)) {
            // The value may be the password itself, so the message repeats no part of it.
            let unclear = |_| SettingsError::Variable(format!("{PASSWORD_FILE} must be the path of a file"));
            self.password_file = Some(typed::file(&path).map_err(unclear)?);
        }
        Ok((settings, self))
    }

    /// Like [`Settings::builder`], for a client that logs in by itself if this login has a user.
    ///
    /// # Errors
    /// Also fails if only one field is set, or if the settings name a token's file too.
    pub fn builder(&self, settings: &Settings) -> Result<ClientBuilder, SettingsError> {
        match (&self.user, &self.password_file) {
            (None, None) => settings.builder(),
            _ if settings.credentials.is_some() => Err(SettingsError::TokenAndPassword),
            (Some(user), Some(file)) => Ok(settings.builder()?.credentials(Credentials::password_file(user, file))),
            _ => Err(SettingsError::IncompleteLogin),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_given_login_wins_over_a_token_and_a_token_over_the_variables() {
        let all = |name: &str| [USER, PASSWORD_FILE, CREDENTIALS].contains(&name).then(|| "\"x\"\r".into());
        let (settings, login) = Login::default().or_variables(Settings::default(), all).unwrap();
        assert_eq!((settings.credentials, login), (Some("x".into()), Login::default()));

        let given = Login { user: Some("app".to_owned()), password_file: None };
        let (settings, login) = given.clone().or_variables(Settings::default(), all).unwrap();
        assert_eq!((settings.credentials, login.password_file), (None, Some("x".into())));
        assert!(matches!(given.builder(&Settings::default()), Err(SettingsError::IncompleteLogin)));
    }
}
