//! Splits a script's line into arguments.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;

use bytes::Bytes;
use goldenscript::Argument;
use ringfence_core::Span;

pub type Parsed<T> = Result<T, Box<dyn Error>>;

/// The arguments of a script line: all words after the command's name.
#[derive(Default)]
pub struct Words<'a> {
    pub plain: VecDeque<&'a str>,
    keyed: BTreeMap<&'a str, &'a str>,
}

impl<'a> Words<'a> {
    pub fn next_pos(&mut self) -> Option<&'a str> {
        self.plain.pop_front()
    }

    pub fn take_key(&mut self, key: &str) -> Option<&'a str> {
        self.keyed.remove(key)
    }

    pub fn reject_rest(&self) -> Parsed<()> {
        match self.plain.front().or_else(|| self.keyed.keys().next()) {
            Some(word) => Err(format!("{word} is not understood").into()),
            None => Ok(()),
        }
    }
}

impl<'a> From<&'a goldenscript::Command> for Words<'a> {
    fn from(line: &'a goldenscript::Command) -> Self {
        let mut words = Words::default();
        for argument in &line.args {
            match argument {
                Argument::Positional(word) => words.plain.push_back(word),
                Argument::KeyValue(key, value) => drop(words.keyed.insert(key, value)),
                other => unreachable!("{other:?}"),
            }
        }
        words
    }
}

impl<'a> From<&'a str> for Words<'a> {
    fn from(text: &'a str) -> Self {
        let mut words = Words::default();
        for word in text.split(' ') {
            match word.split_once('=').filter(|(key, _)| !key.is_empty()) {
                Some((key, value)) => drop(words.keyed.insert(key, value)),
                None => words.plain.push_back(word),
            }
        }
        words
    }
}

pub fn word<'a>(args: &mut Words<'a>) -> Parsed<&'a str> {
    args.next_pos().ok_or_else(|| "an argument is missing".into())
}

pub fn number(args: &mut Words<'_>) -> Parsed<u64> {
    Ok(word(args)?.parse()?)
}

pub fn key_number(args: &mut Words<'_>, key: &str) -> Parsed<Option<u64>> {
    Ok(args.take_key(key).map(str::parse).transpose()?)
}

/// Parses `<text>`, or `<count>*<character>` for a long value such as `4097*x`.
pub fn bytes(text: &str) -> Bytes {
    if let Some((count, fill)) = text.split_once('*')
        && let Ok(count) = count.parse()
    {
        return fill.repeat(count).into();
    }
    Bytes::copy_from_slice(text.as_bytes())
}

/// Parses `key`, `from..to`, `from..` or `prefix*`.
pub fn span(text: &str) -> Span {
    if let Some((start, end)) = text.split_once("..") {
        if end.is_empty() {
            return Span::From(bytes(start));
        }
        return Span::Between { start: bytes(start), end: bytes(end) };
    }
    match text.strip_suffix('*') {
        Some(prefix) => Span::Prefix(bytes(prefix)),
        None => Span::Key(bytes(text)),
    }
}

/// Parses the remaining words as flags, in any order.
pub fn flags<const N: usize>(args: &mut Words<'_>, names: [&str; N]) -> Parsed<[bool; N]> {
    let mut found = [false; N];
    while let Some(word) = args.next_pos() {
        let at = names.iter().position(|name| *name == word).ok_or_else(|| format!("unknown word {word}"))?;
        found[at] = true;
    }
    Ok(found)
}
