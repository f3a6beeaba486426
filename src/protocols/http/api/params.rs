//! Query parameters. Each route lists the parameters that it accepts, and refuses all others, so
//! that a typo isn't silently ignored.

use std::time::Duration;

use bytes::Bytes;
use ringfence_core::{SessionId, limits::NAME_BYTES_MAX};
use ringfence_input::values;
use serde_json::{Value, json};

use super::path::{Plus, decode};
use crate::Problem;

/// A parameter that a route knows.
#[derive(Debug)]
pub struct Param {
    /// The parameter's name.
    pub name: &'static str,
    /// The description in the OpenAPI document.
    pub about: &'static str,
    /// The values that the parameter accepts.
    pub kind: Kind,
    /// The parameter is required.
    pub is_needed: bool,
}

impl Param {
    /// Creates an optional parameter.
    pub const fn new(name: &'static str, about: &'static str, kind: Kind) -> Self {
        Self { name, about, kind, is_needed: false }
    }

    /// Makes the parameter required.
    pub const fn needed(self) -> Self {
        Self { is_needed: true, ..self }
    }

    /// Returns the parameter's JSON Schema.
    pub fn schema(&self) -> Value {
        match self.kind {
            Kind::Flag if self.is_needed => json!({"type": "boolean", "const": true}),
            kind => kind.schema(),
        }
    }
}

/// The values that a parameter accepts.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// A flag; `=false` counts as absent.
    Flag,
    /// An integer within these inclusive bounds.
    Number(u64, u64),
    /// Any bytes, percent-encoded.
    Text,
    /// Text of at most this many characters.
    ShortText(usize),
    /// The name of a lock or an election, which has no control characters.
    LockName,
    /// Like [`Kind::LockName`], but the parameter may be repeated.
    LockNames,
    /// One of these words, in any case.
    Choice(&'static [&'static str]),
    /// A duration such as `500ms`, `10s` or `1m30s`. A bare number means seconds.
    Time,
    /// A session's id in hex, as responses show it.
    Session,
    /// A lock and its fencing token, as `NAME=TOKEN`.
    Holds,
    /// A key's `ETag`, or `*`. Only headers have this kind.
    Tag,
}

impl Kind {
    /// Returns the JSON Schema of these values.
    pub fn schema(self) -> Value {
        match self {
            Self::Flag => json!({"type": "boolean"}),
            Self::Number(least, most) => {
                json!({"type": "integer", "format": "int64", "minimum": least, "maximum": most.min(i64::MAX as u64)})
            }
            Self::Text => json!({"type": "string"}),
            Self::ShortText(most) => json!({"type": "string", "maxLength": most}),
            Self::LockName => {
                json!({"type": "string", "maxLength": NAME_BYTES_MAX, "pattern": r"^[^\x00-\x1f\x7f-\x9f]+$"})
            }
            Self::LockNames => json!({"type": "array", "items": Self::LockName.schema()}),
            Self::Choice(words) => json!({"type": "string", "enum": words}),
            Self::Time => {
                json!({"type": "string", "pattern": "^([0-9]+([.][0-9]+)?(ms|s|m|h|d)?)+$", "examples": ["10s", "1m30s"]})
            }
            Self::Session => json!({"type": "string", "pattern": "^[0-7][0-9a-f]{14}[1-9a-f]$"}),
            Self::Holds => json!({"type": "string", "pattern": "^.+=[1-9][0-9]{0,17}$"}),
            Self::Tag => json!({"type": "string", "pattern": "^(\"[1-9][0-9]{0,17}(-json)?\"|[*])$"}),
        }
    }
}

/// A parameter's parsed value.
#[derive(Debug)]
enum Given {
    Flag(bool),
    Number(u64),
    Text(Bytes),
    Choice(&'static str),
    Time(Duration),
    Session(SessionId),
    Holds(Bytes, u64),
}

/// The parameters of a request.
#[derive(Debug, Default)]
pub struct Params(Vec<(&'static str, Given)>);

impl Params {
    /// Parses a query string.
    ///
    /// # Errors
    /// A problem that names the unknown, invalid or missing parameter, and says how to correct it.
    pub fn read(query: &str, known: &[&'static Param]) -> Result<Self, Problem> {
        let mut read = Self::default();
        for part in query.split('&').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            let name = decode(name, Plus::IsSpace)?;
            let Some(param) = known.iter().find(|param| param.name.as_bytes() == name) else {
                let known: Vec<_> = known.iter().map(|param| param.name).collect();
                let known = if known.is_empty() {
                    "there are none here".to_owned()
                } else {
                    format!("known here: {}", known.join(", "))
                };
                return Err(Problem::invalid(format!(
                    "the parameter {} is not known; {known}",
                    String::from_utf8_lossy(&name)
                )));
            };
            if !matches!(param.kind, Kind::LockNames) && read.get(param).is_some() {
                return Err(Problem::invalid(format!("{} is given twice", param.name)));
            }
            let value = decode(value, Plus::IsSpace)?;
            let given = param.read(value.into()).map_err(|why| Problem::invalid(format!("{}: {why}", param.name)))?;
            read.0.push((param.name, given));
        }
        if let Some(missing) = known.iter().find(|param| param.is_needed && read.get(param).is_none()) {
            return Err(Problem::invalid(format!("{} must be given: {}", missing.name, missing.about)));
        }
        Ok(read)
    }

    fn get(&self, param: &Param) -> Option<&Given> {
        self.0.iter().find(|(name, _)| *name == param.name).map(|(_, given)| given)
    }

    /// Whether a flag is set.
    pub fn flag(&self, param: &Param) -> bool {
        matches!(self.get(param), Some(Given::Flag(true)))
    }

    /// A number, if it is given.
    pub fn number(&self, param: &Param) -> Option<u64> {
        if let Some(Given::Number(number)) = self.get(param) { Some(*number) } else { None }
    }

    /// Bytes, if they are given.
    pub fn text(&self, param: &Param) -> Option<Bytes> {
        if let Some(Given::Text(text)) = self.get(param) { Some(text.clone()) } else { None }
    }

    /// All values of these parameters in the order of the request, each with its parameter's name.
    pub fn texts<'a>(&'a self, params: &'a [&Param]) -> impl Iterator<Item = (&'static str, Bytes)> + 'a {
        self.0.iter().filter_map(|(name, given)| match given {
            Given::Text(text) if params.iter().any(|param| param.name == *name) => Some((*name, text.clone())),
            _ => None,
        })
    }

    /// The chosen word, if one is given.
    pub fn choice(&self, param: &Param) -> Option<&'static str> {
        if let Some(Given::Choice(word)) = self.get(param) { Some(word) } else { None }
    }

    /// A duration, if it is given.
    pub fn time(&self, param: &Param) -> Option<Duration> {
        if let Some(Given::Time(time)) = self.get(param) { Some(*time) } else { None }
    }

    /// A session, if it is given.
    pub fn session(&self, param: &Param) -> Option<SessionId> {
        if let Some(Given::Session(session)) = self.get(param) { Some(*session) } else { None }
    }

    /// A lock's name and the fencing token that the lock's holder must have, if they are given.
    pub fn holds(&self, param: &Param) -> Option<(Bytes, u64)> {
        if let Some(Given::Holds(name, token)) = self.get(param) { Some((name.clone(), *token)) } else { None }
    }
}

impl Param {
    fn read(&self, value: Bytes) -> Result<Given, String> {
        if matches!(self.kind, Kind::Text | Kind::LockName | Kind::LockNames | Kind::Tag) {
            return Ok(Given::Text(value));
        }
        let text = std::str::from_utf8(&value).map_err(|_| "it is not UTF-8".to_owned())?;
        match self.kind {
            Kind::Flag => match text.to_ascii_lowercase().as_str() {
                "" | "true" | "1" => Ok(Given::Flag(true)),
                "false" | "0" => Ok(Given::Flag(false)),
                _ => Err("it takes no value, or true or false".to_owned()),
            },
            Kind::Number(least, most) => values::number(least..=most)(text).map(Given::Number),
            Kind::Time => values::duration(text).map(Given::Time),
            Kind::Session => values::session_id(text).map(|id| Given::Session(SessionId(id))),
            Kind::Holds => values::holds(text).map(|(name, token)| Given::Holds(name.into(), token)),
            Kind::Choice(words) => {
                let word = words.iter().copied().find(|word| word.eq_ignore_ascii_case(values::bare(text)));
                word.map(Given::Choice).ok_or_else(|| format!("it must be one of {}", words.join(", ")))
            }
            Kind::ShortText(most) if text.chars().count() > most => Err(format!("it has more than {most} characters")),
            Kind::Text | Kind::ShortText(_) | Kind::LockName | Kind::LockNames | Kind::Tag => Ok(Given::Text(value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WATCH: Param = Param::new("watch", "", Kind::Flag);
    const LIMIT: Param = Param::new("limit", "", Kind::Number(1, 1000));
    const AFTER: Param = Param::new("after", "", Kind::Text);
    const KNOWN: &[&Param] = &[&WATCH, &LIMIT, &AFTER];

    #[test]
    fn parameters_are_read_as_people_type_them() {
        let params = Params::read("watch&limit=+7&after=gr%C3%B6%C3%9Fe+1%2f&", KNOWN).unwrap();
        assert!(params.flag(&WATCH));
        assert_eq!((params.number(&LIMIT), params.text(&AFTER).unwrap()), (Some(7), Bytes::from("größe 1/")));
        assert!(!Params::read("watch=false", KNOWN).unwrap().flag(&WATCH));
        assert!(!Params::read("", KNOWN).unwrap().flag(&WATCH));
    }

    #[test]
    fn an_invalid_parameter_is_refused_by_name() {
        for (query, why) in [
            ("limt=7", "limt is not known; known here: watch, limit, after"),
            ("limit=0", "limit: it must be a number from 1 to 1000"),
            ("watch=maybe", "watch: it takes no value"),
            ("limit=1&limit=2", "limit is given twice"),
            ("after=100%", "%25"),
        ] {
            let problem = Params::read(query, KNOWN).unwrap_err();
            assert!(problem.status == 400 && problem.detail.contains(why), "{query}: {problem:?}");
        }
    }
}
