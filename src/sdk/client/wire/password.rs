//! Reads a password's file. No message quotes the path, because that may be the password itself,
//! given by mistake.

use std::path::PathBuf;

/// A user, and the file with its password.
#[derive(Clone)]
pub(crate) struct PasswordFile {
    pub(crate) user: String,
    pub(crate) path: PathBuf,
}

impl PasswordFile {
    /// Returns the password as `ringfence login` reads it, or says what is wrong with the file.
    pub(crate) fn read(&self) -> Result<String, String> {
        let text = self.text().map_err(|why| format!("the password's file {why}"))?;
        match text.trim_end_matches(['\n', '\r']) {
            "" => Err("the password's file is empty".to_owned()),
            password => Ok(password.to_owned()),
        }
    }

    #[cfg(not(madsim))]
    fn text(&self) -> Result<String, String> {
        /// Far more than the longest password, in any encoding.
        const BYTES_MAX: u64 = 1 << 16;
        let unreadable = |error| format!("can't be read: {error}");
        if !std::fs::metadata(&self.path).map_err(unreadable)?.is_file() {
            return Err("must be a regular file, because the client reads it again".to_owned());
        }
        let bytes = ringfence_input::read(&self.path, BYTES_MAX).map_err(unreadable)?;
        // The decoder's own message would show a byte of the password.
        ringfence_input::text(&bytes)
            .map_err(|_| "is neither UTF-8, nor UTF-16 with a byte-order mark; save it as UTF-8".to_owned())
    }

    #[cfg(madsim)]
    fn text(&self) -> Result<String, String> {
        Err("can't be read in the simulation".to_owned())
    }
}
