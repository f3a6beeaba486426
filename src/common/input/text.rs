//! Decodes text files. Handles byte-order marks and line endings, and detects binary files.

use std::borrow::Cow;

/// The byte-order mark.
const MARK: char = '\u{feff}';

/// Why bytes can't be read as text. Each message is meant to be printed after the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    /// Invalid UTF-8, probably text in a legacy code page.
    #[error(
        "is not UTF-8: line {line} has the byte 0x{byte:02x}, as files in a code page such as Windows-1252 have; save it as UTF-8"
    )]
    CodePage {
        /// The line number, from 1.
        line: usize,
        /// The first invalid byte.
        byte: u8,
    },
    /// UTF-16 without a byte-order mark, so its byte order would be a guess.
    #[error("is UTF-16 without a byte-order mark; save it as UTF-8")]
    Unmarked,
    /// Invalid UTF-16 after a byte-order mark.
    #[error("begins as UTF-16 but continues in another encoding, or was cut off; save it as UTF-8")]
    BrokenUtf16,
    /// UTF-32.
    #[error("is UTF-32; save it as UTF-8")]
    Utf32,
    /// Binary data, such as a program, an archive or a picture.
    #[error("is not text: it contains NUL bytes")]
    Binary,
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark. Removes byte-order marks, and turns classic Mac
/// line ends (`\r`) into `\n`.
///
/// # Errors
/// See [`NotText`]. Empty input is no error here, because only the caller knows what is missing.
pub fn text(bytes: &[u8]) -> Result<String, NotText> {
    let unmarked = unmarked(bytes)?;
    let text = match std::str::from_utf8(&unmarked) {
        Ok(text) if text.contains('\0') => return Err(zeros(&unmarked)),
        Ok(text) => text,
        Err(_) if unmarked.contains(&0) => return Err(zeros(&unmarked)),
        Err(error) => {
            let (before, rest) = unmarked.split_at(error.valid_up_to());
            let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
            return Err(NotText::CodePage { line, byte: rest.first().copied().unwrap_or_default() });
        }
    };
    Ok(if text.contains('\n') { text.to_owned() } else { text.replace('\r', "\n") })
}

/// Cleans up a PEM file so that a strict parser accepts it. Text outside the PEM sections may be in
/// any code page.
///
/// # Errors
/// See [`NotText`]. Text in a code page is no error here.
pub fn pem(bytes: &[u8]) -> Result<Vec<u8>, NotText> {
    let unmarked = unmarked(bytes)?;
    if !unmarked.is_empty() && unmarked.iter().filter(|byte| **byte == 0).count() * 3 > unmarked.len() {
        return Err(zeros(&unmarked));
    }
    // Expand escaped line ends (`\n`), which appear when a file is pasted into an environment
    // variable. This is safe, because valid PEM has no backslashes.
    let text = String::from_utf8_lossy(&unmarked).replace("\\r", "").replace("\\n", "\n");
    // `cat` joins two sections if the first file lacks its last line end.
    let text = text.replace("----------BEGIN ", "-----\n-----BEGIN ");
    let around = |letter: char| letter.is_whitespace() || letter == MARK || letter == '"' || letter == '\'';
    let lines = text.split(['\n', '\r']).map(|line| line.trim_matches(around));
    Ok(lines.fold(String::with_capacity(text.len()), |all, line| all + line + "\n").into_bytes())
}

/// Checks an unparsable line for copy-and-paste artifacts, such as Markdown fences or typographic
/// quotes. Returns a hint to append to the error message.
pub fn pasted(line: &str) -> Option<&'static str> {
    if line.trim_start().starts_with("```") {
        return Some("it is the fence around code in Markdown: leave such lines out");
    }
    let found = |letters: &[char]| line.contains(letters);
    if found(&['“', '”', '„', '‘', '’', '«', '»']) {
        return Some("it has typographic quotes: write \" instead");
    }
    found(&['\u{a0}', '\u{202f}', '\u{2009}', '\u{200b}', MARK])
        .then_some("it has an unusual space character, such as a no-break space: write a plain space instead")
}

/// Removes byte-order marks, and converts UTF-16 that has such a mark to UTF-8.
fn unmarked(bytes: &[u8]) -> Result<Cow<'_, [u8]>, NotText> {
    let units = |of: fn([u8; 2]) -> u16, bytes: &[u8]| {
        let (pairs, odd) = bytes.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().map(|pair| of(*pair)).collect();
        let text = String::from_utf16(&units).ok().filter(|_| odd.is_empty());
        text.map(|text| Cow::Owned(text.into_bytes())).ok_or(NotText::BrokenUtf16)
    };
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(NotText::Utf32),
        [0xff, 0xfe, rest @ ..] => units(u16::from_le_bytes, rest),
        [0xfe, 0xff, rest @ ..] => units(u16::from_be_bytes, rest),
        _ => {
            let mut rest = bytes;
            // Strip repeatedly: a file has two byte-order marks if a program added its own in front
            // of the editor's.
            while let Some(after) = rest.strip_prefix("\u{feff}".as_bytes()) {
                rest = after;
            }
            Ok(Cow::Borrowed(rest))
        }
    }
}

/// Classifies input that contains zero bytes.
fn zeros(bytes: &[u8]) -> NotText {
    let zeros = |from: usize| bytes.iter().skip(from).step_by(2).filter(|byte| **byte == 0).count();
    let (even, odd) = (zeros(0), zeros(1));
    // If Latin text is encoded as UTF-16, every other byte is zero.
    if even.max(odd) * 4 > bytes.len() && even.min(odd) * 8 < even.max(odd) {
        NotText::Unmarked
    } else {
        NotText::Binary
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(of).collect()
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
        let wanted = "name = \"Größe 👍\"\r\n";
        assert_eq!(text(wanted.as_bytes()).unwrap(), wanted);
        let marked = format!("{MARK}{wanted}");
        assert_eq!(text(marked.as_bytes()).unwrap(), wanted);
        assert_eq!(text(format!("{MARK}{marked}").as_bytes()).unwrap(), wanted);
        assert_eq!(text(&utf16(&marked, u16::to_le_bytes)).unwrap(), wanted);
        assert_eq!(text(&utf16(&marked, u16::to_be_bytes)).unwrap(), wanted);
        assert_eq!(text(b"a = 1\rb = 2\r").unwrap(), "a = 1\nb = 2\n");
        assert_eq!(text(b"").unwrap(), "");
        assert_eq!(text(MARK.to_string().as_bytes()).unwrap(), "");
    }

    #[test]
    fn ambiguous_encodings_are_refused_by_name() {
        assert_eq!(text(b"a = 1\nb = \"Gr\xf6\xdfe\"\n"), Err(NotText::CodePage { line: 2, byte: 0xf6 }));
        assert_eq!(text(&utf16("cluster = \"a\"", u16::to_le_bytes)), Err(NotText::Unmarked));
        assert_eq!(text(&utf16("cluster = \"a\"", u16::to_be_bytes)), Err(NotText::Unmarked));
        assert_eq!(text(b"\xff\xfea"), Err(NotText::BrokenUtf16));
        assert_eq!(text(b"\xff\xfe\0\0a\0\0\0"), Err(NotText::Utf32));
        assert_eq!(text(b"\x7fELF\0\0\0\x01\x02\x03 and so on"), Err(NotText::Binary));
    }

    #[test]
    fn pem_is_found_however_it_was_saved() {
        let clean = "-----BEGIN CERTIFICATE-----\nMIIB\nAQ==\n-----END CERTIFICATE-----\n";
        let marked = format!("{MARK}{clean}");
        let sections = |bytes: &[u8]| -> Vec<String> {
            let read = String::from_utf8(pem(bytes).unwrap()).unwrap();
            read.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
        };
        let wanted: Vec<&str> = clean.lines().collect();
        for odd in [
            marked.clone().into_bytes(),
            utf16(&marked, u16::to_le_bytes),
            clean.replace('\n', "\r\n").into_bytes(),
            clean.replace('\n', " \t\n").into_bytes(),
            clean.replace('\n', "\n    ").into_bytes(),
            format!("\"{}\"\n", clean.replace('\n', "\\n")).into_bytes(),
        ] {
            assert_eq!(sections(&odd), wanted, "{}", String::from_utf8_lossy(&odd));
        }
        let two = sections(format!("{marked}{marked}").as_bytes());
        assert_eq!(two, [&wanted[..], &wanted[..]].concat(), "files that were put together");
        let annotated = [b"friendlyName: M\xfcller\n".as_slice(), clean.as_bytes()].concat();
        assert_eq!(sections(&annotated)[1..], wanted);
    }

    #[test]
    fn sections_that_were_joined_without_a_line_end_stay_apart() {
        let section = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----";
        assert_eq!(pem(section.repeat(2).as_bytes()), pem(format!("{section}\n{section}").as_bytes()));
    }
}
