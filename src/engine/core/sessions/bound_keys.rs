//! The keys that are bound to one session.

use bytes::Bytes;
use imbl::OrdMap;

use crate::command::Token;

/// A session's keys, each with its token if it is a claim. Most sessions hold one lock, and a map
/// takes as much memory for one key as for sixteen, so a single key is stored in place.
#[derive(Clone, Debug)]
pub(crate) enum BoundKeys {
    One(Bytes, Option<Token>),
    Any(OrdMap<Bytes, Option<Token>>),
}

impl Default for BoundKeys {
    fn default() -> Self {
        Self::Any(OrdMap::new())
    }
}

impl PartialEq for BoundKeys {
    fn eq(&self, other: &Self) -> bool {
        self.with_tokens().eq(other.with_tokens())
    }
}

impl BoundKeys {
    pub fn len(&self) -> usize {
        match self {
            Self::One(..) => 1,
            Self::Any(keys) => keys.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether the session has this key with this token.
    pub fn has(&self, key: &[u8], token: Option<Token>) -> bool {
        match self {
            Self::One(only, its_token) => only == key && *its_token == token,
            Self::Any(keys) => keys.get(key) == Some(&token),
        }
    }

    /// Returns the keys in order.
    pub fn iter(&self) -> impl Iterator<Item = &Bytes> {
        self.with_tokens().map(|(key, _)| key)
    }

    /// Returns the keys in order, each with its token if it is a claim.
    pub fn with_tokens(&self) -> impl Iterator<Item = (&Bytes, Option<Token>)> {
        let (one, any) = match self {
            Self::One(key, token) => (Some((key, token)), None),
            Self::Any(keys) => (None, Some(keys)),
        };
        one.into_iter().chain(any.into_iter().flatten()).map(|(key, token)| (key, *token))
    }

    /// Adds a key, or changes its token.
    pub fn insert(&mut self, key: Bytes, token: Option<Token>) {
        match self {
            Self::Any(keys) if keys.is_empty() => *self = Self::One(key, token),
            Self::Any(keys) => drop(keys.insert(key, token)),
            Self::One(first, its_token) => {
                let mut keys = OrdMap::unit(std::mem::take(first), *its_token);
                keys.insert(key, token);
                *self = Self::Any(keys);
            }
        }
    }

    pub fn remove(&mut self, key: &[u8]) {
        match self {
            Self::One(only, _) if only == key => *self = Self::default(),
            Self::One(..) => {}
            Self::Any(keys) => drop(keys.remove(key)),
        }
    }
}
