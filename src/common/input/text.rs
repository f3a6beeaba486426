//! From bytes to text: byte-order marks, line ends, and what is no text.

use std::borrow::Cow;

/// The mark with which editors begin a file.
const MARK: char = '\u{feff}';

/// Why bytes are no text that can be read. Each is the rest of a sentence that begins with the
/// file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    /// Letters of a code page, most likely.
    #[error(
        "is not UTF-8: line {line} has the byte 0x{byte:02x}, as files in a code page such as Windows-1252 have; save it as UTF-8"
    )]
    CodePage {
        /// 1 and up.
        line: usize,
        /// The first that fits nowhere.
        byte: u8,
    },
    /// UTF-16 that doesn't say so: which of its two orders it has would be a guess.
    #[error("is UTF-16 without a byte-order mark; save it as UTF-8")]
    Unmarked,
    /// It says that it is UTF-16, and isn't.
    #[error("begins as UTF-16 and goes on as something else, or was cut off; save it as UTF-8")]
    BrokenUtf16,
    /// Four bytes a letter.
    #[error("is UTF-32; save it as UTF-8")]
    Utf32,
    /// Programs, archives, pictures.
    #[error("is no text: it has zero bytes")]
    Binary,
}

/// The text of a file: UTF-8, or UTF-16 that begins with its mark. Marks are left out, and line
/// ends of old Macs become `\n`.
///
/// # Errors
/// See [`NotText`]. An empty text is none: who asked knows what is missing.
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

/// The PEM in a file, ready for a strict reader. Text around the sections stays unchanged, in any
/// code page.
///
/// # Errors
/// See [`NotText`]; of code pages nothing is said.
pub fn pem(bytes: &[u8]) -> Result<Vec<u8>, NotText> {
    let unmarked = unmarked(bytes)?;
    if !unmarked.is_empty() && unmarked.iter().filter(|byte| **byte == 0).count() * 3 > unmarked.len() {
        return Err(zeros(&unmarked));
    }
    // Line ends that were written out, as where a whole file was put into a variable; PEM itself
    // has no backslash.
    let text = String::from_utf8_lossy(&unmarked).replace("\\r", "").replace("\\n", "\n");
    let around = |letter: char| letter.is_whitespace() || letter == MARK || letter == '"' || letter == '\'';
    let lines = text.split(['\n', '\r']).map(|line| line.trim_matches(around));
    Ok(lines.fold(String::with_capacity(text.len()), |all, line| all + line + "\n").into_bytes())
}

/// What copying from a page or a chat has left in a line that makes no sense, as the rest of a
/// sentence.
pub fn pasted(line: &str) -> Option<&'static str> {
    if line.trim_start().starts_with("```") {
        return Some("it is the fence around code in Markdown: leave such lines out");
    }
    let found = |letters: &[char]| line.contains(letters);
    if found(&['“', '”', '„', '‘', '’', '«', '»']) {
        return Some("it has typographic quotes: write \" instead");
    }
    found(&['\u{a0}', '\u{202f}', '\u{2009}', '\u{200b}', MARK])
        .then_some("it has a blank that is none, such as a no-break space: write a plain one instead")
}

/// The bytes as UTF-8 without marks, where a mark says what they are.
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
            // Two, where a program put its own before that of an editor.
            while let Some(after) = rest.strip_prefix("\u{feff}".as_bytes()) {
                rest = after;
            }
            Ok(Cow::Borrowed(rest))
        }
    }
}

/// What text with zero bytes is.
fn zeros(bytes: &[u8]) -> NotText {
    let zeros = |from: usize| bytes.iter().skip(from).step_by(2).filter(|byte| **byte == 0).count();
    let (even, odd) = (zeros(0), zeros(1));
    // Of a text in Latin letters every other byte is zero.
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
    fn a_mark_says_what_a_file_is_and_goes() {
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
    fn what_would_be_a_guess_is_refused_by_its_name() {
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
        let told = [b"friendlyName: M\xfcller\n".as_slice(), clean.as_bytes()].concat();
        assert_eq!(sections(&told)[1..], wanted);
    }
}
