//! Interprets a path as the gateway does, and as any server behind the gateway might.
//!
//! - Tomcat and Jetty drop `;…` up to the next slash, before or after percent-decoding.
//! - nginx, Flask and Go decode `%2f`, and merge slashes.
//! - Express and IIS ignore case.
//! - IIS reads `\` as `/`, decodes twice, and decodes `%u002f` and full-width letters.
//! - IIS also drops trailing dots and blanks, `::$DATA`, and session ids such as `/(S(id))`.
//! - A second proxy may cut the path off at a decoded `?`, `#` or NUL.
//! - Programs that use a URL parser read `//name` as a host.

use percent_encoding::percent_decode_str;

/// Maximum rounds of percent-decoding. Each proxy on the way may decode the path once more.
const DECODINGS_MAX: usize = 3;
/// Characters after which some servers ignore the rest of a segment.
const CUTS: [char; 4] = [';', '?', '#', '\0'];

/// A path segment, normalized as the most lenient server would compare it.
pub(super) struct Name {
    pub text: String,
    /// Whether some servers skip this segment.
    pub is_optional: bool,
}

/// Splits a path at its slashes.
pub(super) fn raw_segments(path: &str) -> impl Iterator<Item = &str> {
    path.strip_prefix('/').unwrap_or(path).split_terminator('/')
}

/// Whether `path` is `prefix` or below it, when each segment is decoded once.
pub(super) fn is_below(path: &str, prefix: &str) -> bool {
    let mut segments = raw_segments(path);
    let is_same = |one: &str, other: &str| one == other || percent_decode_str(one).eq(percent_decode_str(other));
    raw_segments(prefix).all(|wanted| segments.next().is_some_and(|segment| is_same(segment, wanted)))
}

/// Returns the index of the first segment that matches `prefix` only after percent-decoding.
/// Servers such as Express don't decode, and so would route the path differently.
pub(super) fn first_escaped(path: &str, prefix: &str) -> Option<usize> {
    let differs = |(segment, wanted): (&str, &str)| {
        !segment.eq_ignore_ascii_case(wanted) && percent_decode_str(segment).all(|byte| byte.is_ascii())
    };
    raw_segments(path).zip(raw_segments(prefix)).position(differs)
}

/// Returns the normalized segments that servers may find in a path. Returns `None` if a server
/// might read a segment as `.` or `..`.
pub(super) fn names(path: &str) -> Option<Vec<Name>> {
    let (mut names, mut follows_empty) = (Vec::new(), false);
    for segment in raw_segments(path) {
        // A server that drops a `;` parameter or a `//host` may drop everything up to the next
        // unencoded slash.
        let mut may_drop = false;
        for piece in decode(segment).split(['/', '\\']) {
            let kept = piece.split(CUTS).next().unwrap_or_default();
            let text = fold(kept);
            let is_session = matches!(text.as_bytes(), [b'(', _, b'(', ..]) && text.contains("))");
            if (text.is_empty() && kept.contains('.')) || (is_session && !text.ends_with("))")) {
                return None;
            }
            if text.is_empty() {
                follows_empty |= piece.is_empty();
            } else {
                may_drop |= std::mem::take(&mut follows_empty);
                names.push(Name { text, is_optional: may_drop || is_session });
            }
            may_drop |= kept.len() < piece.len();
        }
    }
    Some(names)
}

/// Normalizes a segment by removing every difference that some server ignores, such as case and
/// trailing dots.
fn fold(name: &str) -> String {
    let is_blank =
        |letter: char| letter.is_whitespace() || letter.is_control() || "\u{200b}\u{feff}\u{fffd}".contains(letter);
    let name = if name.contains(":$") { name.split(':').next().unwrap_or_default() } else { name };
    let name = name.trim_start_matches(is_blank).trim_end_matches(|letter| letter == '.' || is_blank(letter));
    if name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return name.to_ascii_lowercase();
    }
    // Convert to upper case first, because the long s (ſ) and the dotless i (ı) become ASCII only
    // that way. Lowercasing the dotted I (İ) leaves a combining dot behind, so drop that dot.
    let letters = name.chars().flat_map(char::to_uppercase).flat_map(char::to_lowercase);
    letters.filter(|letter| !"\t\r\n\u{307}".contains(*letter)).collect()
}

fn decode(segment: &str) -> std::borrow::Cow<'_, str> {
    if segment.is_ascii() && !segment.contains('%') {
        return segment.into();
    }
    let bytes = (0..DECODINGS_MAX).fold(segment.as_bytes().to_vec(), |bytes, _| decode_once(&bytes));
    let narrow = |letter: char| match letter {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(letter) - 0xfee0).unwrap_or(letter),
        _ => letter,
    };
    String::from_utf8_lossy(&bytes).chars().map(narrow).collect::<String>().into()
}

fn decode_once(mut rest: &[u8]) -> Vec<u8> {
    let hex = |digits: &[u8]| digits.iter().try_fold(0, |sum, digit| Some(sum * 16 + char::from(*digit).to_digit(16)?));
    let mut decoded = Vec::with_capacity(rest.len());
    while let [first, after @ ..] = rest {
        rest = after;
        if let (b'%', [b'u' | b'U', a, b, c, d, after @ ..]) = (first, rest)
            && let Some(letter) = hex(&[*a, *b, *c, *d]).and_then(char::from_u32)
        {
            decoded.extend(letter.encode_utf8(&mut [0; 4]).bytes());
            rest = after;
        } else if let (b'%', [a, b, after @ ..]) = (first, rest)
            && let Some(byte) = hex(&[*a, *b])
        {
            decoded.push(byte as u8);
            rest = after;
        } else if let (0xc0 | 0xc1, [second, after @ ..]) = (first, rest) {
            // An overlong two-byte encoding of an ASCII character, which lax UTF-8 decoders accept.
            decoded.push((first & 1) << 6 | (second & 0x3f));
            rest = after;
        } else {
            decoded.push(*first);
        }
    }
    decoded
}
