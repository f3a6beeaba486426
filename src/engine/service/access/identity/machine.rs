//! The machine token, which grants all permissions on this member. It is stored in a file that only
//! the server's OS user can read. The token gives that user nothing new, since the user can already
//! read all data files.

use std::io::{self, Write as _};

use ring::digest::{SHA256, digest};
use ringfence_machine::folder::{Folder, unless_missing};

use super::tokens::encoded;

/// The token's file name in the data directory.
const FILE: &str = ".machine-token";
pub(super) const BEGINNING: &str = "rfm.";

/// Returns a new token, which is valid until the server restarts.
pub(super) fn new() -> String {
    format!("{BEGINNING}{}", encoded(&rand::random::<[u8; 32]>()))
}

pub(super) fn write(directory: &Folder, token: &str) -> io::Result<()> {
    let draft = format!("{FILE}.new");
    directory.create_private(&draft)?.write_all(format!("{token}\n").as_bytes())?;
    directory.rename(&draft, FILE)
}

/// Whether the file was deleted or emptied.
pub(super) fn is_missing(directory: &Folder) -> io::Result<bool> {
    unless_missing(directory.read(FILE))?.map_or(Ok(true), |file| Ok(file.metadata()?.len() == 0))
}

/// Whether `token` is the machine token. Compares hashes, so that the timing reveals nothing about
/// the token.
pub(super) fn is(machine: &str, token: &str) -> bool {
    digest(&SHA256, machine.as_bytes()).as_ref() == digest(&SHA256, token.as_bytes()).as_ref()
}
