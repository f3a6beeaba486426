//! The machine token, which grants all permissions on this member. It is stored in a file that only
//! the server's OS user can read. The token gives that user nothing new, since the user can already
//! read all data files.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

use ring::digest::{SHA256, digest};

use super::tokens::encoded;

/// The token's file name in the data directory.
const FILE: &str = ".machine-token";
pub(super) const BEGINNING: &str = "rfm.";

/// Writes a new token, which is valid until the server restarts.
pub(super) fn write(directory: &Path) -> io::Result<String> {
    let token = format!("{BEGINNING}{}", encoded(&rand::random::<[u8; 32]>()));
    let (file, new) = (directory.join(FILE), directory.join(format!("{FILE}.new")));
    // Remove a leftover file first, because it may have other permissions.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut written = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
    written.write_all(format!("{token}\n").as_bytes())?;
    fs::rename(new, file)?;
    Ok(token)
}

/// Whether `token` is the machine token. Compares hashes, so that the timing reveals nothing about
/// the token.
pub(super) fn is(machine: &str, token: &str) -> bool {
    digest(&SHA256, machine.as_bytes()).as_ref() == digest(&SHA256, token.as_bytes()).as_ref()
}
