//! Builds the description of a session's owner, which `session list` and `lock show` display. Any
//! client can read the description, so it names only the host, process and program. The rest of the
//! command line is left out, because it may contain passwords.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use crate::output::escape;

/// The cluster's limit for an owner's description, in bytes.
const OWNER_BYTES_MAX: usize = 256;

/// Describes this process and its purpose.
pub fn owner(purpose: &str) -> String {
    let host = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok()).unwrap_or_default();
    let text = escape(format!("{host} ringfence[{}]: {purpose}", std::process::id()).as_bytes());
    text[..text.floor_char_boundary(OWNER_BYTES_MAX)].to_owned()
}

/// Returns the name of the program that a command starts. If the first word isn't an existing file,
/// that word isn't shown, because it may be a quoted command line or a variable assignment that
/// contains secrets.
pub fn program(command: &[OsString]) -> String {
    let file = command.first().and_then(|word| file(word));
    let name = file.as_deref().and_then(Path::file_name);
    name.map_or_else(|| "a command".to_owned(), |name| name.to_string_lossy().into_owned())
}

/// Resolves a command's first word to a file, searching `PATH` if the word has no slash.
pub fn file(word: &OsStr) -> Option<PathBuf> {
    let folders = if word.as_encoded_bytes().contains(&b'/') { None } else { std::env::var_os("PATH") };
    let folders = folders.unwrap_or_default();
    std::env::split_paths(&folders).map(|folder| folder.join(word)).find(|path| path.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_are_cut_to_their_limit() {
        assert!(owner("job.sh").ends_with("]: job.sh"));
        let long = owner(&"ä".repeat(400));
        assert!(long.len() <= OWNER_BYTES_MAX && long.len() >= OWNER_BYTES_MAX - 1);
    }

    #[test]
    fn a_program_is_described_only_by_its_file_name() {
        assert_eq!(program(&["sh".into(), "-c".into(), "hunter2".into()]), "sh");
        assert_eq!(program(&["/bin/sh".into()]), "sh");
        for typed in ["./job.sh --password=hunter2", "PASSWORD=hunter2", "/no/such/hunter2", "/", ""] {
            assert_eq!(program(&[typed.into()]), "a command", "{typed}");
        }
    }
}
