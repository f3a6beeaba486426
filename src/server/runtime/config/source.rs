//! The sources of values: flags override the environment, which overrides the file. Each value
//! keeps its origin for error messages.

use std::{collections::BTreeMap, fmt, path::Path};

use ringfence_input::{
    pasted,
    typed::{self, Unclear},
};
use toml::de::{DeTable, DeValue};

use super::{
    error::{ConfigError, Problems},
    keys::{self, KEYS, Key},
    origin::Origin,
};

/// A value as it was given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A value from the command line or the environment, where all values are untyped strings.
    Word(String),
    /// A string in a file.
    Text(String),
    /// An integer in a file, as its decimal digits.
    Number(String),
    /// `true` or `false` in a file.
    Bool(bool),
    /// A list of tables in a file, each with its line number.
    List(Vec<(BTreeMap<String, Value>, usize)>),
    /// Any other TOML value. Only the name of its type is kept.
    Other(&'static str),
    /// A `Word` or `Text` whose meaning is ambiguous.
    Unclear {
        /// The value as it was typed.
        typed: String,
        /// Why the value is ambiguous, and what to write instead.
        why: Unclear,
    },
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(text) | Self::Text(text) | Self::Unclear { typed: text, .. } => write!(f, "{text:?}"),
            Self::Number(digits) => f.write_str(digits),
            Self::Bool(yes) => write!(f, "{yes}"),
            Self::List(_) => f.write_str("a list"),
            Self::Other(kind) => write!(f, "of type {kind}"),
        }
    }
}

/// All given values, each from the source with the highest precedence.
#[derive(Clone, Debug, Default)]
pub struct Values {
    by_key: BTreeMap<&'static str, (Value, Origin)>,
    /// The original spelling of paths that normalization changed.
    typed: BTreeMap<&'static str, String>,
    /// The path of the configuration file, if that file contains no settings.
    empty: Option<String>,
    /// Whether `--check-config` asks, so that no server starts with these values.
    pub is_only_checked: bool,
}

impl Values {
    /// The value of a key, with its origin.
    pub fn get(&self, key: &str) -> Option<(&Value, &Origin)> {
        self.by_key.get(key).map(|(value, origin)| (value, origin))
    }

    /// Where the value of a key comes from.
    pub fn origin(&self, key: &str) -> Origin {
        self.by_key.get(key).map_or(Origin::Default, |(_, origin)| origin.clone())
    }

    /// Sets one value.
    pub fn set(&mut self, key: &'static str, value: Value, origin: Origin) {
        self.by_key.insert(key, (value, origin));
    }

    /// Returns a path as it was typed, if [`Values::clear`] changed it.
    pub fn typed(&self, key: &str) -> Option<&str> {
        self.typed.get(key).map(String::as_str)
    }

    /// Returns a note about the configuration file if it is empty.
    pub fn emptiness(&self) -> Option<String> {
        let path = self.empty.as_ref()?;
        Some(format!("{path} has no settings: it is empty, or all of its lines are comments"))
    }

    /// Normalizes the values from all sources: strips surrounding quotes and spaces, and expands
    /// environment variables and the home directory.
    pub fn clear(&mut self, variable: impl Fn(&str) -> Option<String>) {
        for key in KEYS {
            let Some((value, _)) = self.by_key.get_mut(key.name) else { continue };
            if let Some(typed) = clear(key, value, &variable) {
                self.typed.insert(key.name, typed);
            }
        }
    }

    /// Adds the values in a file's text, overriding earlier ones.
    ///
    /// # Errors
    /// If the text isn't TOML, or has unknown keys; the error lists them all.
    pub fn add_file(&mut self, path: &Path, text: &str) -> Result<(), ConfigError> {
        let path = path.display().to_string();
        let place = |offset: usize| Origin::File { path: path.clone(), line: line_of(text, offset) };
        let table = DeTable::parse(text).map_err(|error| {
            let origin = place(error.span().map_or(0, |span| span.start));
            let line = text.lines().nth(line_of(text, error.span().map_or(0, |span| span.start)) - 1);
            let hint = line.and_then(pasted).map(|hint| format!("; {hint}")).unwrap_or_default();
            ConfigError::new(format!("{origin}: this is not TOML: {}{hint}", error.message()))
        })?;
        if table.get_ref().is_empty() {
            self.empty = Some(path.clone());
        }
        let mut problems = Problems::default();
        for (name, value) in table.into_inner() {
            let origin = place(name.span().start);
            match keys::find(name.get_ref()) {
                Some(key) => {
                    self.by_key.insert(key.name, (from_toml(value.into_inner(), text), origin));
                }
                None => problems.at(&origin, name.get_ref(), unknown(name.get_ref())),
            }
        }
        problems.into_result()
    }

    /// Adds the values in the environment, overriding earlier ones. Ignores variables that match no
    /// key, because other programs also use the prefix `RINGFENCE_`.
    pub fn add_environment(&mut self, variable: impl Fn(&str) -> Option<String>) {
        for key in KEYS {
            let name = key.variable();
            if let Some(value) = variable(&name) {
                self.by_key.insert(key.name, (Value::Word(value), Origin::Environment(name)));
            }
        }
    }

    /// Adds the values on the command line, overriding earlier ones.
    pub fn add_flags(&mut self, flag: impl Fn(&str) -> Option<String>) {
        for key in KEYS {
            if let Some(value) = flag(key.name) {
                self.by_key.insert(key.name, (Value::Word(value), Origin::Flag(key.flag())));
            }
        }
    }
}

/// Normalizes a value. If the value is a path and normalization changed it, returns the original
/// text.
fn clear(key: &Key, value: &mut Value, variable: &impl Fn(&str) -> Option<String>) -> Option<String> {
    let names_a_file = ["FILE", "DIRECTORY"].contains(&key.form);
    let (typed, is_word) = match value {
        // The name of an existing file is taken literally.
        Value::Word(typed) | Value::Text(typed) if key.form == "FILE" && Path::new(typed).exists() => return None,
        Value::Word(typed) => (std::mem::take(typed), true),
        Value::Text(typed) => (std::mem::take(typed), false),
        Value::List(list) => {
            for text in list.iter_mut().flat_map(|(fields, _)| fields.values_mut()) {
                // A value that stays ambiguous is refused later as an invalid address.
                if let Value::Text(text) = text
                    && let Ok(meant) = typed::value(text, variable)
                {
                    *text = meant;
                }
            }
            return None;
        }
        _ => return None,
    };
    let meant = if names_a_file { typed::path(&typed, variable) } else { typed::value(&typed, variable) };
    let same = meant.as_ref().is_ok_and(|meant| *meant == typed);
    *value = match meant {
        Ok(meant) if is_word => Value::Word(meant),
        Ok(meant) => Value::Text(meant),
        Err(why) => Value::Unclear { typed: typed.clone(), why },
    };
    (names_a_file && !same).then_some(typed)
}

/// Returns the error message for an unknown key.
fn unknown(name: &str) -> String {
    match keys::nearest(name) {
        Some(near) => format!("is not a known key; did you mean {near}?"),
        None => {
            let known: Vec<_> = KEYS.iter().map(|key| key.name).collect();
            format!("is not a known key; the keys are {}", known.join(", "))
        }
    }
}

/// Returns the line number of this byte offset.
fn line_of(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
}

fn from_toml(value: DeValue<'_>, text: &str) -> Value {
    match value {
        DeValue::String(text) => Value::Text(text.into_owned()),
        DeValue::Integer(number) if number.radix() == 10 => Value::Number(number.as_str().to_owned()),
        DeValue::Boolean(yes) => Value::Bool(yes),
        DeValue::Array(elements) => {
            let mut list = Vec::new();
            for element in elements {
                let line = line_of(text, element.span().start);
                match element.into_inner() {
                    DeValue::Table(table) => list.push((fields(table, text), line)),
                    other => return Value::Other(list_of(other.type_str())),
                }
            }
            Value::List(list)
        }
        other => Value::Other(other.type_str()),
    }
}

fn fields(table: DeTable<'_>, text: &str) -> BTreeMap<String, Value> {
    table
        .into_iter()
        .map(|(name, value)| (name.into_inner().into_owned(), from_toml(value.into_inner(), text)))
        .collect()
}

/// Describes a list whose elements aren't tables.
fn list_of(kind: &str) -> &'static str {
    match kind {
        "string" => "list of strings",
        "integer" => "list of numbers",
        _ => "list of values that aren't tables",
    }
}

/// Formats `text` as a TOML string.
pub(super) fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}
