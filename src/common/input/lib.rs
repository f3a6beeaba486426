//! Input as people save and type it, for the server and the command line alike.
//!
//! [`read`] takes a file, a pipe, a device or `-`. [`text()`] makes text of its bytes, whatever
//! editor saved them, and [`pem`] does so for certificates and keys. [`typed`] is for values out of
//! variables, flags and configurations: their quotes, blanks and variables. [`values`] are
//! durations, numbers and ids. [`address`] checks `host:port`.
//!
//! What can be meant in one way only is taken; everything else is refused, and says what to write
//! instead. Values of keys are bytes, not text: nothing here is for them but [`read`].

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

/// Reads all of a file, or of standard input if it is called `-`.
///
/// # Errors
/// What the system says; [`io::ErrorKind::FileTooLarge`] for more than `bytes_max`, so that a
/// device without an end doesn't fill the memory.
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
        let why = format!("it has more than {bytes_max} bytes, which is the most that is read here");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_has_no_end_is_not_read_for_ever() {
        let error = read(Path::new("/dev/zero"), 1000).unwrap_err();
        assert!(error.to_string().contains("more than 1000 bytes"), "{error}");
        assert_eq!(read(Path::new("/dev/null"), 0).unwrap(), b"");
    }
}
