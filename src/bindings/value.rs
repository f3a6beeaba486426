//! The values that are passed between the calling language and the engine.

use std::{any::Any, borrow::Cow, sync::Arc};

use bytes::Bytes;
use ringfence_client::{KeyValue, SessionId};

use crate::{
    failure::{Failure, Result},
    process::PerProcess,
};

/// Maximum nesting depth of arguments. The deepest case is a transaction, which contains a list,
/// which contains operations. A package converts deeper containers to [`Value::Other`], so cyclic
/// input can't overflow the stack.
pub const DEPTH_MAX: usize = 3;

/// An argument or a result.
#[derive(Clone)]
pub enum Value {
    Null,
    Bool(bool),
    Integer(u64),
    /// Any number that isn't an `Integer`.
    Float(f64),
    Text(String),
    Bytes(Bytes),
    List(Vec<Value>),
    Map(Vec<(Cow<'static, str>, Value)>),
    Handle(Handle),
    /// An argument whose type no operation accepts. The string is the type's name.
    Other(String),
}

/// A reference to a client, lock, session or stream.
#[derive(Clone)]
pub struct Handle(Arc<PerProcess<Arc<dyn Any + Send + Sync>>>);

impl Handle {
    /// Returns the object, or `None` if the object isn't a `T`.
    pub(crate) fn to<T: Any + Send + Sync>(&self) -> Result<Option<Arc<T>>> {
        Ok(self.0.get().ok_or_else(Failure::forked)?.clone().downcast().ok())
    }

    pub(crate) fn require<T: Any + Send + Sync>(&self) -> Result<Arc<T>> {
        self.to()?.ok_or_else(|| Failure::internal("the operation got a handle of the wrong type"))
    }
}

impl Value {
    pub(crate) fn handle(object: Arc<dyn Any + Send + Sync>) -> Self {
        Self::Handle(Handle(Arc::new(PerProcess::new(object))))
    }

    pub(crate) fn map<const N: usize>(fields: [(&'static str, Value); N]) -> Self {
        Self::Map(fields.into_iter().map(|(name, value)| (name.into(), value)).collect())
    }

    /// Formats a session's id as the command line does. The result is text, because an id doesn't
    /// fit into a JavaScript number.
    pub(crate) fn session(id: SessionId) -> Self {
        Self::Text(format!("{id:016x}"))
    }

    pub(crate) fn type_name(&self) -> &str {
        match self {
            Self::Null => "a missing value",
            Self::Bool(_) => "a boolean",
            Self::Integer(_) | Self::Float(_) => "a number",
            Self::Text(_) => "a string",
            Self::Bytes(_) => "bytes",
            Self::List(_) => "a list",
            Self::Map(_) | Self::Handle(_) => "an object",
            Self::Other(name) => name,
        }
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Integer(number)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<Bytes> for Value {
    fn from(bytes: Bytes) -> Self {
        Self::Bytes(bytes)
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl<T: Into<Value>> From<Vec<T>> for Value {
    fn from(items: Vec<T>) -> Self {
        Self::List(items.into_iter().map(Into::into).collect())
    }
}

impl From<KeyValue> for Value {
    fn from(entry: KeyValue) -> Self {
        Self::map([
            ("key", entry.key.into()),
            ("value", entry.value.into()),
            ("version", entry.version.into()),
            ("create_revision", entry.create_revision.into()),
            ("mod_revision", entry.mod_revision.into()),
            ("session", entry.session.map(Self::session).into()),
            ("claim", Self::Bool(entry.claim)),
        ])
    }
}

/// An *outcome* is the pair `[error, result]`, whose error is null on success.
impl From<Result<Value>> for Value {
    fn from(outcome: Result<Value>) -> Self {
        let failure = match outcome {
            Ok(result) => return Self::List(vec![Self::Null, result]),
            Err(failure) => failure,
        };
        let metadata = failure.metadata.into_iter().map(|(name, text)| (name.into(), text.into()));
        let error = Self::map([
            ("class", failure.class.into()),
            ("code", failure.code.into()),
            ("message", failure.message.into()),
            ("metadata", Self::Map(metadata.collect())),
        ]);
        Self::List(vec![error, Self::Null])
    }
}
