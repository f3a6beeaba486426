//! Decodes text files, whichever editor has saved them.

/// The byte-order mark.
const MARK: char = '\u{feff}';

/// Bytes that aren't text. The message is meant to be printed after the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("is not UTF-8: line {line} has binary data or another encoding; save it as UTF-8")]
pub struct NotText {
    line: usize,
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark. Removes byte-order marks, and turns classic Mac
/// line ends (`\r`) into `\n`.
///
/// # Errors
/// Another encoding, or a NUL. Empty input is no error here, because only the caller knows what is
/// missing.
pub fn text(bytes: &[u8]) -> Result<String, NotText> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if let Some(flaw) = text.find(|letter| letter == '\0' || (is_malformed && letter == char::REPLACEMENT_CHARACTER)) {
        return Err(NotText { line: text[..flaw].split('\n').count() });
    }
    // A file has a second mark if a program added its own in front of the editor's.
    let text = text.trim_start_matches(MARK);
    Ok(if text.contains('\n') { text.to_owned() } else { text.replace('\r', "\n") })
}

/// Cleans up a PEM file so that a strict parser accepts it. Text outside the PEM sections may be in
/// any code page.
///
/// # Errors
/// Mostly binary data, or UTF-16 without a byte-order mark. Text in a code page is no error here.
pub fn pem(bytes: &[u8]) -> Result<Vec<u8>, NotText> {
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    if text.matches('\0').count() * 3 > text.chars().count() {
        return Err(NotText { line: 1 });
    }
    // Expand escaped line ends (`\n`), which appear when a file is pasted into an environment
    // variable. This is safe, because valid PEM has no backslashes.
    let text = text.replace("\\r", "").replace("\\n", "\n");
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
    fn other_encodings_are_refused_with_the_line() {
        assert_eq!(text(b"a = 1\nb = \"Gr\xf6\xdfe\"\n"), Err(NotText { line: 2 }));
        for odd in [
            &utf16("cluster = \"a\"", u16::to_le_bytes)[..],
            &utf16("cluster = \"a\"", u16::to_be_bytes),
            b"\xff\xfea",
            b"\xff\xfe\x00\xd8a\0",
            b"\xff\xfe\0\0a\0\0\0",
            b"\0\0\xfe\xff\0\0\0a",
            b"\x7fELF\0\0\0\x01\x02\x03 and so on",
        ] {
            assert_eq!(text(odd), Err(NotText { line: 1 }), "{odd:?}");
        }
        assert_eq!(text("a\u{fffd}".as_bytes()).unwrap(), "a\u{fffd}", "a password may have that character");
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
