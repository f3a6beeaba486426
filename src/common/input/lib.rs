//! Tolerant parsing of files and values that people have saved or typed. The server and the CLI
//! share this crate.
//!
//! [`read`] reads a file, a pipe, a device or `-`. [`text()`] decodes text, whichever editor has
//! saved it, and [`pem`] does the same for certificates and keys. [`typed`] handles quotes, blanks
//! and variables in flags and settings. [`values`] parses durations, numbers and ids. [`address`]
//! checks `host:port`.
//!
//! Unambiguous input is accepted. Anything else is refused, with a message that says what to write
//! instead. Values for the key-value store are bytes, not text, so they only go through [`read`]
//! and are never cleaned up.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

pub mod address;
mod text;
pub mod typed;
pub mod values;

pub use text::{NotText, pasted, pem, text};

/// Reads a whole file, or standard input if the path is `-`.
///
/// # Errors
/// The system's error; or [`io::ErrorKind::FileTooLarge`] if the input exceeds `bytes_max`, so that
/// an endless device can't fill the memory.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    if path == Path::new("-") {
        read_all(io::stdin().lock(), bytes_max)
    } else {
        read_all(File::open(path)?, bytes_max)
    }
}

fn read_all(input: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let why = format!("it has more than {bytes_max} bytes, which is the limit");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_input_stops_at_the_limit() {
        let error = read(Path::new("/dev/zero"), 1000).unwrap_err();
        assert!(error.to_string().contains("more than 1000 bytes"), "{error}");
        assert_eq!(read(Path::new("/dev/null"), 0).unwrap(), b"");
    }
}
