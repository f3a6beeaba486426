//! Parses a transaction from command-line arguments. Each argument is one comparison or operation.
//!
//! ```text
//! comparison = [ "every" ] function "(" key ")" [ relation operand ]
//! function   = version | create | mod | session | value | holds | exists | absent
//! relation   = "=" | "!=" | "<" | ">"
//! operation  = put key value { session=ID | sequential | prev | keep-value | keep-session }
//!            | get key | list prefix { keys-only | count | limit=N | sort=ORDER | reverse }
//!            | delete key { prefix | prev }
//! word       = bare text | "text with \n \t \r \0 \" \' \\ \xNN \u{N}" | 'text as it is'
//! ```
//!
//! This parser and the JSON parser ([`super::txn_json`]) both produce the client's [`Txn`].

use ringfence_client::{Compare, CompareNumber, DeleteOptions, GetOptions, Op, PutOptions, Txn};

use crate::output::escape;
use crate::values;

/// Why a comparison or an operation can't be read. Columns count characters from 1.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SyntaxError {
    /// The argument is empty.
    #[error("is empty")]
    Empty,
    /// A quote that is never closed.
    #[error("the quote opened at column {0} is not closed")]
    OpenQuote(usize),
    /// An unknown escape sequence.
    #[error("unknown escape at column {0}; \\n \\t \\r \\0 \\\" \\' \\\\ \\xNN \\u{{N}} are known")]
    Escape(usize),
    /// Text right after a closing quote.
    #[error("expected a space or the end of the argument after the quote, at column {0}")]
    AfterQuote(usize),
    /// The comparison's function is unknown.
    #[error("unknown comparison `{0}`; use value, version, create, mod, session, holds, exists or absent")]
    Function(String),
    /// Brackets are missing or wrong.
    #[error("`{function}` needs its {what} in brackets: {function}({what})")]
    Brackets {
        function: String,
        /// The argument that belongs in the brackets: a key, or a lock's name.
        what: &'static str,
    },
    /// A relation is missing or unknown.
    #[error("`{0}(…)` needs one of = != < >; there is no <= or >=")]
    Relation(String),
    /// `holds` was used with a relation other than `=`.
    #[error("holds(…) takes = only: the token owns the lock, or it doesn't")]
    HoldsRelation,
    /// `exists` and `absent` take no operand.
    #[error("`{0}(…)` takes no relation or value")]
    StandsAlone(String),
    /// The operand isn't a number.
    #[error("`{0}` is not a number from 0 to 18446744073709551615")]
    Number(String),
    /// A list's sort order is unknown.
    #[error("{0}")]
    Order(String),
    /// The operand isn't a session id.
    #[error("`{id}`: {why}")]
    Session {
        /// The operand as it was given.
        id: String,
        /// Why the operand is invalid.
        why: String,
    },
    /// No such operation.
    #[error("unknown operation `{0}`; use put, get, list or delete")]
    Operation(String),
    /// An operation lacks an argument.
    #[error("`{operation}` needs {wants}")]
    Missing {
        operation: &'static str,
        /// The arguments that the operation needs.
        wants: &'static str,
    },
    /// An option that the operation doesn't accept.
    #[error("`{operation}` has no option `{word}`; it takes {takes}")]
    Option {
        operation: &'static str,
        /// The unknown option.
        word: String,
        /// The options that the operation accepts.
        takes: &'static str,
    },
}

/// A syntax error, with the argument that contains it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{flag} '{text}': {error}")]
pub struct ArgumentError {
    /// `--if`, `--then` or `--else`.
    pub flag: &'static str,
    /// The argument as it was given.
    pub text: String,
    /// The syntax error.
    pub error: SyntaxError,
}

/// Builds a transaction from the arguments of `--if`, `--then` and `--else`.
pub fn txn(compare: &[String], then: &[String], otherwise: &[String]) -> Result<Txn, ArgumentError> {
    let named = |flag, text: &String| {
        let text = text.clone();
        move |error| ArgumentError { flag, text, error }
    };
    let mut txn = Txn::new();
    for text in compare {
        txn = txn.when(comparison(text).map_err(named("--if", text))?);
    }
    for text in then {
        txn = txn.then(operation(text).map_err(named("--then", text))?);
    }
    for text in otherwise {
        txn = txn.otherwise(operation(text).map_err(named("--else", text))?);
    }
    Ok(txn)
}

/// How a target compares with its operand.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
pub enum Relation {
    #[default]
    #[serde(rename = "=")]
    Equal,
    #[serde(rename = "!=")]
    NotEqual,
    #[serde(rename = "<")]
    Less,
    #[serde(rename = ">")]
    Greater,
}

/// Builds a comparison of a key's version, revision or session.
pub fn number(left: CompareNumber, relation: Relation, right: u64) -> Compare {
    match relation {
        Relation::Equal => left.equals(right),
        Relation::NotEqual => left.differs(right),
        Relation::Less => left.less_than(right),
        Relation::Greater => left.greater_than(right),
    }
}

/// Builds a comparison of a key's value.
pub fn value(key: &[u8], relation: Relation, right: &[u8]) -> Compare {
    let left = Compare::value(key);
    match relation {
        Relation::Equal => left.equals(right),
        Relation::NotEqual => left.differs(right),
        Relation::Less => left.less_than(right),
        Relation::Greater => left.greater_than(right),
    }
}

/// Reads one comparison.
pub fn comparison(text: &str) -> Result<Compare, SyntaxError> {
    let text = text.trim();
    if text.is_empty() {
        return Err(SyntaxError::Empty);
    }
    if let Some(one) = text.strip_prefix("every").filter(|rest| rest.starts_with(char::is_whitespace)) {
        if one.trim_start().starts_with("holds") {
            return Err(SyntaxError::Function("every holds".to_owned()));
        }
        return Ok(single(text, one.trim_start(), true)?.each_with_prefix());
    }
    single(text, text, false)
}

/// Parses a comparison after its optional `every` keyword has been consumed. `rest` is the unparsed
/// tail of `text`. If `prefix` is true, the key is a prefix, and may be empty.
fn single(text: &str, rest: &str, prefix: bool) -> Result<Compare, SyntaxError> {
    let (function, rest) = rest.split_once('(').map_or((rest, None), |(name, rest)| (name.trim(), Some(rest)));
    let what = match function {
        "holds" => "lock",
        "value" | "version" | "create" | "mod" | "session" | "exists" | "absent" => "key",
        other => return Err(SyntaxError::Function(other.to_owned())),
    };
    let brackets = || SyntaxError::Brackets { function: function.to_owned(), what };
    let mut reader = Reader::new(text, rest.ok_or_else(brackets)?);
    let key = reader.until_bracket()?.filter(|key| prefix || !key.is_empty()).ok_or_else(brackets)?;
    reader.blanks();
    if matches!(function, "exists" | "absent") {
        if !reader.rest.is_empty() {
            return Err(SyntaxError::StandsAlone(function.to_owned()));
        }
        return Ok(if function == "exists" { Compare::exists(key) } else { Compare::absent(key) });
    }
    let relation = reader.relation().ok_or_else(|| SyntaxError::Relation(function.to_owned()))?;
    reader.blanks();
    let operand = reader.operand()?;
    let parsed = || parse_number(&operand);
    Ok(match function {
        "value" => value(&key, relation, &operand),
        "version" => number(Compare::version(key), relation, parsed()?),
        "create" => number(Compare::create_revision(key), relation, parsed()?),
        "mod" => number(Compare::mod_revision(key), relation, parsed()?),
        "session" => number(Compare::session(key), relation, parse_session(&operand)?),
        _ if relation == Relation::Equal => Compare::holds(key, parsed()?),
        _ => return Err(SyntaxError::HoldsRelation),
    })
}

/// Reads one operation.
pub fn operation(text: &str) -> Result<Op, SyntaxError> {
    let mut words = words(text)?.into_iter();
    let verb = words.next().ok_or(SyntaxError::Empty)?;
    match verb.as_slice() {
        b"put" => put(words),
        b"get" => {
            let key = words.next().ok_or(SyntaxError::Missing { operation: "get", wants: "a key" })?;
            match words.next() {
                None => Ok(Op::get(key)),
                Some(word) => Err(unknown("get", &word, "a key alone")),
            }
        }
        b"list" => list(words),
        b"delete" => delete(words),
        other => Err(SyntaxError::Operation(escape(other))),
    }
}

fn put(mut words: impl Iterator<Item = Vec<u8>>) -> Result<Op, SyntaxError> {
    let (Some(key), Some(value)) = (words.next(), words.next()) else {
        return Err(SyntaxError::Missing { operation: "put", wants: "a key and a value" });
    };
    let mut options = PutOptions::new();
    for word in words {
        options = match word.as_slice() {
            b"sequential" => options.sequential(),
            b"prev" => options.prev(),
            b"keep-value" => options.keep_value(),
            b"keep-session" => options.keep_session(),
            other => match other.strip_prefix(b"session=") {
                Some(id) => options.bind_id(session_id(id)?),
                None => {
                    let takes = "session=ID, sequential, prev, keep-value and keep-session after key and value";
                    return Err(unknown("put", other, takes));
                }
            },
        };
    }
    Ok(Op::put_with(key, value, options))
}

fn list(mut words: impl Iterator<Item = Vec<u8>>) -> Result<Op, SyntaxError> {
    let prefix = words.next().ok_or(SyntaxError::Missing { operation: "list", wants: "a prefix ('' for all keys)" })?;
    let mut options = GetOptions::prefix(prefix);
    for word in words {
        options = match word.as_slice() {
            b"keys-only" => options.keys_only(),
            b"count" => options.count_only(),
            b"reverse" => options.descending(),
            other => {
                let text = escape(other);
                match text.split_once('=') {
                    Some(("limit", limit)) => {
                        let number = parse_number(limit.as_bytes())?;
                        options.limit(u32::try_from(number).map_err(|_| SyntaxError::Number(limit.to_owned()))?)
                    }
                    Some(("sort", order)) => options.sort_by(values::sort(order).map_err(SyntaxError::Order)?),
                    _ => {
                        let takes = "keys-only, count, limit=N, sort=ORDER and reverse after the prefix";
                        return Err(unknown("list", other, takes));
                    }
                }
            }
        };
    }
    Ok(Op::get_with(options))
}

fn delete(mut words: impl Iterator<Item = Vec<u8>>) -> Result<Op, SyntaxError> {
    let key = words.next().ok_or(SyntaxError::Missing { operation: "delete", wants: "a key" })?;
    let (mut prefix, mut prev) = (false, false);
    for word in words {
        match word.as_slice() {
            b"prefix" => prefix = true,
            b"prev" => prev = true,
            other => return Err(unknown("delete", other, "prefix and prev after the key")),
        }
    }
    let options = if prefix { DeleteOptions::prefix(key) } else { DeleteOptions::key(key) };
    Ok(Op::delete_with(if prev { options.prev() } else { options }))
}

fn unknown(operation: &'static str, word: &[u8], takes: &'static str) -> SyntaxError {
    SyntaxError::Option { operation, word: escape(word), takes }
}

/// Reads the digits of a number.
pub fn parse_number(bytes: &[u8]) -> Result<u64, SyntaxError> {
    let text = std::str::from_utf8(bytes).unwrap_or_default();
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| digits).ok_or_else(|| SyntaxError::Number(escape(bytes)))
}

fn parse_session(bytes: &[u8]) -> Result<u64, SyntaxError> {
    let id = escape(bytes);
    values::session_id_or_none(&id).map_err(|why| SyntaxError::Session { id, why })
}

/// Parses the id of a real session. The value for "no session" is refused.
fn session_id(bytes: &[u8]) -> Result<u64, SyntaxError> {
    let id = escape(bytes);
    values::session_id(&id).map_err(|why| SyntaxError::Session { id, why })
}

/// Splits a text into words at whitespace, except inside quotes.
pub fn words(text: &str) -> Result<Vec<Vec<u8>>, SyntaxError> {
    let mut reader = Reader::new(text, text);
    let mut words = Vec::new();
    loop {
        reader.blanks();
        match reader.rest.chars().next() {
            None => return Ok(words),
            Some('"' | '\'') => {
                words.push(reader.quoted()?);
                if reader.rest.starts_with(|next: char| !next.is_whitespace()) {
                    return Err(SyntaxError::AfterQuote(reader.column()));
                }
            }
            Some(_) => {
                let end = reader.rest.find(char::is_whitespace).unwrap_or(reader.rest.len());
                words.push(reader.take(end).as_bytes().to_vec());
            }
        }
    }
}

/// A cursor over a text. `rest` is the unread part, and `whole` is kept for computing column
/// numbers.
struct Reader<'a> {
    whole: &'a str,
    rest: &'a str,
}

impl<'a> Reader<'a> {
    /// `rest` must be a tail of `whole`.
    fn new(whole: &'a str, rest: &'a str) -> Self {
        Self { whole, rest }
    }

    fn column(&self) -> usize {
        self.whole.chars().count() - self.rest.chars().count() + 1
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn blanks(&mut self) {
        self.rest = self.rest.trim_start();
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.take(next.len_utf8());
        Some(next)
    }

    /// Reads a bare or quoted word, and consumes the closing bracket after it. Returns `None` if
    /// that bracket is missing.
    fn until_bracket(&mut self) -> Result<Option<Vec<u8>>, SyntaxError> {
        self.blanks();
        if self.rest.starts_with(['"', '\'']) {
            let word = self.quoted()?;
            self.blanks();
            return Ok((self.next() == Some(')')).then_some(word));
        }
        Ok(self.rest.find(')').map(|end| {
            let word = self.take(end).trim_end().as_bytes().to_vec();
            self.take(1);
            word
        }))
    }

    fn relation(&mut self) -> Option<Relation> {
        let known = [
            ("!=", Relation::NotEqual),
            ("==", Relation::Equal),
            ("=", Relation::Equal),
            ("<", Relation::Less),
            (">", Relation::Greater),
        ];
        let (sign, relation) = known.into_iter().find(|(sign, _)| self.rest.starts_with(sign))?;
        self.take(sign.len());
        // Refuse `<=` and `>=`, which aren't supported. Otherwise `<=5` would be read as `<` with
        // the operand "=5".
        (!(matches!(relation, Relation::Less | Relation::Greater) && self.rest.starts_with('='))).then_some(relation)
    }

    /// Reads the operand: a quoted word, or else the rest of the text.
    fn operand(&mut self) -> Result<Vec<u8>, SyntaxError> {
        if !self.rest.starts_with(['"', '\'']) {
            return Ok(self.take(self.rest.len()).as_bytes().to_vec());
        }
        let word = self.quoted()?;
        self.blanks();
        if self.rest.is_empty() { Ok(word) } else { Err(SyntaxError::AfterQuote(self.column())) }
    }

    fn quoted(&mut self) -> Result<Vec<u8>, SyntaxError> {
        let opened = self.column();
        let quote = self.next();
        let mut word = Vec::new();
        loop {
            let column = self.column();
            match self.next() {
                None => return Err(SyntaxError::OpenQuote(opened)),
                next if next == quote => return Ok(word),
                Some('\\') if quote == Some('"') => self.escape(&mut word).ok_or(SyntaxError::Escape(column))?,
                Some(next) => word.extend_from_slice(next.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
    }

    fn escape(&mut self, word: &mut Vec<u8>) -> Option<()> {
        match self.next()? {
            'n' => word.push(b'\n'),
            't' => word.push(b'\t'),
            'r' => word.push(b'\r'),
            '0' => word.push(0),
            same @ ('"' | '\'' | '\\') => word.push(same as u8),
            'x' => {
                let digits = self.rest.get(..2).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
                word.push(u8::from_str_radix(digits, 16).ok()?);
                self.take(2);
            }
            'u' => {
                let (digits, _) = self.rest.strip_prefix('{')?.split_once('}')?;
                let character = char::from_u32(u32::from_str_radix(digits, 16).ok()?)?;
                word.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                self.take(digits.len() + 2);
            }
            _ => return None,
        }
        Some(())
    }
}

#[cfg(test)]
#[path = "txn_syntax_tests.rs"]
mod tests;
