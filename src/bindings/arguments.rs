//! Checks the named arguments of an operation. A null argument counts as absent.

use std::{borrow::Cow, time::Duration};

use bytes::Bytes;

use crate::{
    failure::{Failure, Result},
    value::{Handle, Value},
};

/// The longest TTL that the cluster accepts, in seconds. Longer durations, including infinity, are
/// reduced to this value.
const SECONDS_MAX: f64 = 9e9;

/// The unit in which the calling language expresses durations.
#[derive(Clone, Copy)]
pub enum TimeUnit {
    Seconds,
    Milliseconds,
}

pub struct Arguments {
    fields: Vec<(Cow<'static, str>, Value)>,
    unit: TimeUnit,
}

/// One key, or all keys with a prefix.
pub enum Selection {
    Key(Bytes),
    Prefix(Bytes),
}

pub fn mismatch(name: &str, expected: &str, found: &Value) -> Failure {
    Failure::wrong_type(format!("`{name}` must be {expected}, not {}", found.type_name()))
}

impl Arguments {
    pub fn new(value: Value, unit: TimeUnit) -> Result<Self> {
        match value {
            Value::Map(fields) => Ok(Self { fields, unit }),
            other => Err(mismatch("options", "an object", &other)),
        }
    }

    /// Fails if any argument is left that the operation didn't consume, such as a misspelt option.
    pub fn finish(self) -> Result<()> {
        match self.fields.iter().find(|(_, value)| !matches!(value, Value::Null)) {
            Some((name, _)) => Err(Failure::wrong_type(format!("this call has no option `{name}`"))),
            None => Ok(()),
        }
    }

    /// If the argument is present, extracts it by calling `take`.
    pub fn optional<T>(&mut self, name: &str, take: fn(&mut Self, &str) -> Result<T>) -> Result<Option<T>> {
        let is_present = self.fields.iter().any(|(known, value)| known == name && !matches!(value, Value::Null));
        is_present.then(|| take(self, name)).transpose()
    }

    pub fn take(&mut self, name: &str) -> Value {
        let position = self.fields.iter().position(|(known, _)| known == name);
        position.map_or(Value::Null, |position| self.fields.swap_remove(position).1)
    }

    /// Picks an option's name as the calling language spells it.
    pub fn spelt(&self, python: &'static str, node: &'static str) -> &'static str {
        match self.unit {
            TimeUnit::Seconds => python,
            TimeUnit::Milliseconds => node,
        }
    }

    /// Takes the handle of the object that the operation works on.
    pub fn target(&mut self) -> Result<Handle> {
        self.handle("on")
    }

    pub fn handle(&mut self, name: &str) -> Result<Handle> {
        match self.take(name) {
            Value::Handle(handle) => Ok(handle),
            other => Err(mismatch(name, "a handle", &other)),
        }
    }

    pub fn bytes(&mut self, name: &str) -> Result<Bytes> {
        match self.take(name) {
            Value::Bytes(bytes) => Ok(bytes),
            Value::Text(text) => Ok(text.into()),
            other => Err(mismatch(name, "a string or bytes", &other)),
        }
    }

    pub fn nonempty(&mut self, name: &str) -> Result<Bytes> {
        let bytes = self.bytes(name)?;
        if bytes.is_empty() { Err(Failure::invalid(format!("`{name}` must not be empty"))) } else { Ok(bytes) }
    }

    /// Takes a list of names. The argument is optional.
    pub fn names(&mut self, name: &str) -> Result<Vec<Bytes>> {
        let one = |item| match item {
            Value::Bytes(bytes) => Ok(bytes),
            Value::Text(text) => Ok(text.into()),
            other => {
                Err(Failure::wrong_type(format!("`{name}` must hold strings or bytes, not {}", other.type_name())))
            }
        };
        match self.take(name) {
            Value::Null => Ok(Vec::new()),
            Value::List(items) => items.into_iter().map(one).collect(),
            other => Err(mismatch(name, "a list of names", &other)),
        }
    }

    pub fn selection(&mut self) -> Result<Selection> {
        match (self.optional("key", Self::nonempty)?, self.optional("prefix", Self::bytes)?) {
            (Some(key), None) => Ok(Selection::Key(key)),
            (None, Some(prefix)) => Ok(Selection::Prefix(prefix)),
            _ => Err(Failure::wrong_type("give either `key` or `prefix`")),
        }
    }

    pub fn text(&mut self, name: &str) -> Result<String> {
        match self.take(name) {
            Value::Text(text) => Ok(text),
            other => Err(mismatch(name, "a string", &other)),
        }
    }

    pub fn flag(&mut self, name: &str) -> Result<bool> {
        match self.take(name) {
            Value::Null => Ok(false),
            Value::Bool(flag) => Ok(flag),
            other => Err(mismatch(name, "a boolean", &other)),
        }
    }

    pub fn integer(&mut self, name: &str) -> Result<u64> {
        match self.take(name) {
            Value::Integer(number) => Ok(number),
            Value::Float(number) => {
                Err(Failure::invalid(format!("`{name}` must be an integer of 0 or more, not {number:?}")))
            }
            other => Err(mismatch(name, "an integer", &other)),
        }
    }

    pub fn duration(&mut self, name: &str) -> Result<Duration> {
        let (expected, per_second) = match self.unit {
            TimeUnit::Seconds => ("a number of seconds", 1.0),
            TimeUnit::Milliseconds => ("a number of milliseconds", 1000.0),
        };
        let number = match self.take(name) {
            Value::Integer(number) => number as f64,
            Value::Float(number) => number,
            other => return Err(mismatch(name, expected, &other)),
        };
        if number.is_nan() || number < 0.0 {
            return Err(Failure::invalid(format!("`{name}` must be {expected} that isn't negative, not {number}")));
        }
        Ok(Duration::from_secs_f64((number / per_second).min(SECONDS_MAX)))
    }

    pub fn positive_duration(&mut self, name: &str) -> Result<Duration> {
        let time = self.duration(name)?;
        if time.is_zero() { Err(Failure::invalid(format!("`{name}` must be more than 0"))) } else { Ok(time) }
    }

    /// Takes a list whose items have named arguments of their own.
    pub fn list(&mut self, name: &str, expected: &str) -> Result<Vec<Self>> {
        let items = match self.take(name) {
            Value::Null => Vec::new(),
            Value::List(items) => items,
            other => return Err(mismatch(name, expected, &other)),
        };
        let wrong = |_| Failure::wrong_type(format!("`{name}` must be {expected}"));
        items.into_iter().map(|item| Self::new(item, self.unit).map_err(wrong)).collect()
    }
}
