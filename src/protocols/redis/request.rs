//! Parses requests: a flat array of strings, or one line of words.
//!
//! The parser checks each length before it waits for the bytes, and resumes where the previous call
//! stopped.

use bytes::{Buf as _, Bytes, BytesMut};

use crate::{
    limits::{ARGUMENTS_MAX, ITEM_BYTES, LINE_BYTES_MAX, REQUEST_BYTES_MAX},
    numbers::integer,
    reply::Error,
};

/// Maximum bytes of a header line such as `*3` or `$5`. No valid header is this long.
const HEADER_BYTES_MAX: usize = 32;
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

#[derive(Default)]
pub struct Parser {
    arguments: Vec<Bytes>,
    missing: usize,
    bytes: usize,
    /// The number of bytes of an inline request that were already searched for a line break.
    searched: usize,
}

impl Parser {
    /// Takes the next whole request out of the input. The request has at least one word. After an
    /// error, the connection must close.
    pub fn next(&mut self, input: &mut BytesMut) -> Result<Option<Vec<Bytes>>, Error> {
        while self.missing == 0 {
            match input.first() {
                None => return Ok(None),
                Some(&TLS_HANDSHAKE) => return Err(broken("this port has no TLS; use redis_tls_listen's")),
                Some(b'*') => {
                    let Some((count, used)) = header(input, "invalid multibulk length")? else { return Ok(None) };
                    self.missing = usize::try_from(count).unwrap_or(0);
                    if self.missing > ARGUMENTS_MAX {
                        return Err(broken(&format!("invalid multibulk length; the limit is {ARGUMENTS_MAX}")));
                    }
                    input.advance(used);
                }
                Some(_) => match self.inline(input)? {
                    Some(words) if words.is_empty() => {}
                    words => return Ok(words),
                },
            }
        }
        while self.missing > 0 {
            let Some(argument) = self.argument(input)? else { return Ok(None) };
            self.bytes += argument.len();
            self.arguments.push(argument);
            self.missing -= 1;
        }
        Ok(Some(std::mem::take(self).arguments))
    }

    /// The approximate memory that the partly parsed request takes.
    pub fn buffered(&self) -> usize {
        self.bytes + self.arguments.len() * ITEM_BYTES
    }

    fn argument(&self, input: &mut BytesMut) -> Result<Option<Bytes>, Error> {
        if let Some(other) = input.first().filter(|first| **first != b'$') {
            return Err(broken(&format!("expected '$', got '{}'", other.escape_ascii())));
        }
        let Some((len, used)) = header(input, "invalid bulk length")? else { return Ok(None) };
        let len = usize::try_from(len).map_err(|_| broken("invalid bulk length"))?;
        if len > REQUEST_BYTES_MAX - self.bytes {
            return Err(broken(&format!("invalid bulk length; a request may have {REQUEST_BYTES_MAX} bytes")));
        }
        let Some(whole) = input.get(used..used + len + 2) else { return Ok(None) };
        let argument = whole.strip_suffix(b"\r\n").ok_or_else(|| broken("a string is longer than its length"))?;
        // Copy the argument: a slice would keep the whole input buffer in memory.
        let argument = Bytes::copy_from_slice(argument);
        input.advance(used + len + 2);
        Ok(Some(argument))
    }

    fn inline(&mut self, input: &mut BytesMut) -> Result<Option<Vec<Bytes>>, Error> {
        let end = input[self.searched..].iter().position(|byte| *byte == b'\n').map(|at| self.searched + at);
        if end.unwrap_or(input.len()) > LINE_BYTES_MAX {
            return Err(broken("too big inline request"));
        }
        self.searched = if end.is_some() { 0 } else { input.len() };
        let Some(end) = end else { return Ok(None) };
        words(&input.split_to(end + 1)).map(Some).ok_or_else(|| broken("unbalanced quotes in request"))
    }
}

fn broken(why: &str) -> Error {
    Error::new(format!("ERR Protocol error: {why}"))
}

/// Reads the number after a line's first byte, and returns the number and the line's length.
fn header(input: &[u8], invalid: &str) -> Result<Option<(i64, usize)>, Error> {
    let Some(end) = input.iter().take(HEADER_BYTES_MAX).position(|byte| *byte == b'\n') else {
        return if input.len() < HEADER_BYTES_MAX { Ok(None) } else { Err(broken(invalid)) };
    };
    let number = input[1..end].strip_suffix(b"\r").and_then(integer).ok_or_else(|| broken(invalid))?;
    Ok(Some((number, end + 1)))
}

/// Splits a line at blanks outside of quotes. Returns `None` if a quote isn't closed properly.
pub fn words(mut line: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    loop {
        line = line.trim_ascii_start();
        if line.is_empty() {
            return Some(words);
        }
        let end = line.iter().position(|byte| byte.is_ascii_whitespace() || b"\"'".contains(byte));
        let (plain, rest) = line.split_at(end.unwrap_or(line.len()));
        let mut word = plain.to_vec();
        line = match rest {
            [quote @ (b'"' | b'\''), rest @ ..] => quoted(*quote, rest, &mut word)?,
            rest => rest,
        };
        words.push(word.into());
    }
}

/// Appends the text up to the closing quote to the word, and returns the text after that quote.
fn quoted<'a>(quote: u8, mut text: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    loop {
        let (byte, rest) = match (quote, text) {
            (b'"', [b'\\', b'x', high, low, rest @ ..]) if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                (digit(high)? * 16 + digit(low)?, rest)
            }
            (b'"', [b'\\', letter, rest @ ..]) => {
                let escape = b"nrtba".iter().position(|known| known == letter);
                (escape.map_or(*letter, |at| b"\n\r\t\x08\x07"[at]), rest)
            }
            (b'\'', [b'\\', b'\'', rest @ ..]) => (b'\'', rest),
            (_, [byte, rest @ ..]) if *byte == quote => {
                return rest.first().is_none_or(u8::is_ascii_whitespace).then_some(rest);
            }
            (_, [byte, rest @ ..]) => (*byte, rest),
            (_, []) => return None,
        };
        word.push(byte);
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(bytes: &[u8], piece_bytes: usize) -> Result<Vec<Vec<Bytes>>, Error> {
        let (mut parser, mut input, mut all) = (Parser::default(), BytesMut::new(), Vec::new());
        for piece in bytes.chunks(piece_bytes) {
            input.extend_from_slice(piece);
            while let Some(request) = parser.next(&mut input)? {
                all.push(request);
            }
        }
        Ok(all)
    }

    #[test]
    fn requests_may_arrive_in_any_pieces() {
        let bytes = b"*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\n*0\r\n*-1\r\n\r\n set \"a\\x41\\n\" 'it\\'s' \"\"\nPING\r\n";
        for piece_bytes in 1..=bytes.len() {
            let wanted = [&["GET", "\r\n"][..], &["set", "aA\n", "it's", ""], &["PING"]];
            assert_eq!(parse(bytes, piece_bytes).unwrap(), wanted);
        }
    }

    #[test]
    fn a_bad_request_is_refused_before_its_bytes_arrive() {
        let half = format!("${}\r\n", REQUEST_BYTES_MAX / 2 + 1);
        for (bytes, why) in [
            ("*65537\r\n".to_owned(), "multibulk length; the limit"),
            (format!("*{}", "1".repeat(40)), "multibulk length"),
            ("*1\r\n$-1\r\n".to_owned(), "bulk length"),
            ("*1\r\n$9223372036854775807\r\n".to_owned(), "a request may have"),
            (format!("*2\r\n{half}{}\r\n{half}", "x".repeat(REQUEST_BYTES_MAX / 2 + 1)), "a request may have"),
            ("*1\r\n*1\r\n".to_owned(), "expected '$', got '*'"),
            ("*1\r\n$1\r\nabc".to_owned(), "longer than its length"),
            ("x".repeat(LINE_BYTES_MAX + 1), "too big inline"),
            ("GET \"a\n".to_owned(), "unbalanced quotes"),
            ("\x16\x03\x01".to_owned(), "no TLS"),
        ] {
            assert!(parse(bytes.as_bytes(), 4096).unwrap_err().0.contains(why), "{why}");
        }
    }
}
