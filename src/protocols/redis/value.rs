//! Redis' value types, and how they are stored in the state.
//!
//! A string is stored unchanged. Any other value is stored as [`MAGIC`], then a letter for its
//! type, then its items. Each item is prefixed with its length in four big-endian bytes. A string
//! that itself begins with `MAGIC` is stored in that format too, as a single item. Existing data
//! depends on this format, so it must not change.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{BufMut as _, Bytes};
use ringfence_service::lock_keys::REDIS_MAGIC as MAGIC;

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    String(Bytes),
    Hash(Hash),
    SortedSet(SortedSet),
    List(List),
    Set(Set),
}

/// A hash whose fields keep their insertion order, as in Redis' small hashes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Hash {
    fields: BTreeMap<Bytes, (usize, Bytes)>,
    created: usize,
}

/// Members with their scores.
pub type SortedSet = BTreeMap<Bytes, f64>;
pub type Set = BTreeSet<Bytes>;
pub type List = VecDeque<Bytes>;

impl Hash {
    pub fn get(&self, field: &[u8]) -> Option<Bytes> {
        self.fields.get(field).map(|(_, value)| value.clone())
    }

    /// Sets a field, and returns whether it is new.
    pub fn set(&mut self, field: Bytes, value: Bytes) -> bool {
        let known = self.fields.get(&field).map(|(place, _)| *place);
        self.fields.insert(field, (known.unwrap_or(self.created), value));
        self.created += usize::from(known.is_none());
        known.is_none()
    }

    pub fn remove(&mut self, field: &[u8]) -> bool {
        self.fields.remove(field).is_some()
    }

    pub fn len(&self) -> usize {
        self.fields.len()
    }

    pub fn entries(&self) -> impl Iterator<Item = [&Bytes; 2]> {
        let mut all: Vec<_> = self.fields.iter().collect();
        all.sort_by_key(|(_, (place, _))| *place);
        all.into_iter().map(|(field, (_, value))| [field, value])
    }
}

/// A type whose empty value is the same as an absent key.
pub trait Collection: Clone + Default + PartialEq {
    fn of(value: &Value) -> Option<&Self>;
    /// Converts the collection into a value, or `None` if it is empty.
    fn into_value(self) -> Option<Value>;
}

macro_rules! collections {
    ($($name:ident),*) => {
        $(impl Collection for $name {
            fn of(value: &Value) -> Option<&Self> {
                if let Value::$name(own) = value { Some(own) } else { None }
            }

            fn into_value(self) -> Option<Value> {
                (self.len() != 0).then(|| Value::$name(self))
            }
        })*
    };
}

collections!(Hash, SortedSet, List, Set);

impl Value {
    /// The name that `TYPE` gives.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::Hash(_) => "hash",
            Self::SortedSet(_) => "zset",
            Self::List(_) => "list",
            Self::Set(_) => "set",
        }
    }

    /// The bytes of the value's items and their lengths.
    pub fn bytes(&self) -> usize {
        match self {
            Self::String(text) => text.len(),
            Self::Hash(hash) => hash.fields.iter().map(|(field, (_, value))| 8 + field.len() + value.len()).sum(),
            Self::SortedSet(set) => set.keys().map(|member| 16 + member.len()).sum(),
            Self::List(list) => list.iter().map(|item| 4 + item.len()).sum(),
            Self::Set(set) => set.iter().map(|member| 4 + member.len()).sum(),
        }
    }

    pub fn encode(&self) -> Bytes {
        let mut stored = match self {
            Self::String(text) if !text.starts_with(MAGIC) => return text.clone(),
            Self::Set(_) => [MAGIC, b"m"].concat(),
            other => [MAGIC, &other.type_name().as_bytes()[..1]].concat(),
        };
        let mut put = |item: &[u8]| {
            stored.put_u32(u32::try_from(item.len()).unwrap_or(u32::MAX));
            stored.put_slice(item);
        };
        match self {
            Self::String(text) => put(text),
            Self::Hash(hash) => hash.entries().flatten().for_each(|item| put(item)),
            Self::List(list) => list.iter().for_each(|item| put(item)),
            Self::Set(set) => set.iter().for_each(|member| put(member)),
            Self::SortedSet(set) => {
                for (member, score) in set {
                    put(member);
                    put(&score.to_be_bytes());
                }
            }
        }
        stored.into()
    }

    /// Decodes a stored value. Bytes that aren't a valid encoding are read as a string, since other
    /// protocols can store anything.
    pub fn decode(stored: Bytes) -> Self {
        Self::decode_items(&stored).unwrap_or(Self::String(stored))
    }

    fn decode_items(stored: &Bytes) -> Option<Self> {
        let (kind, mut rest) = stored.strip_prefix(MAGIC)?.split_first()?;
        let mut items = Vec::new();
        while !rest.is_empty() {
            let (len, after) = rest.split_first_chunk()?;
            let (item, after) = after.split_at_checked(usize::try_from(u32::from_be_bytes(*len)).ok()?)?;
            items.push(stored.slice_ref(item));
            rest = after;
        }
        match (kind, items.as_chunks()) {
            (b's', ([], [text])) => Some(Self::String(text.clone())),
            (b'l', _) => List::from(items).into_value(),
            (b'm', _) => Set::from_iter(items).into_value(),
            (b'h', (pairs, [])) => {
                let mut hash = Hash::default();
                for [field, value] in pairs {
                    hash.set(field.clone(), value.clone());
                }
                hash.into_value()
            }
            (b'z', (pairs, [])) => {
                let score = |bytes: &[u8]| Some(f64::from_be_bytes(bytes.try_into().ok()?)).filter(|it| !it.is_nan());
                let members = pairs.iter().map(|[member, bytes]| Some((member.clone(), score(bytes)?)));
                members.collect::<Option<SortedSet>>()?.into_value()
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_forms_never_change() {
        let mut hash = Hash::default();
        hash.set("b".into(), "1".into());
        hash.set("a".into(), "".into());
        let forms: [(Value, &[u8]); 7] = [
            (Value::Set(["x".into()].into()), b"\xffredis\0m\0\0\0\x01x"),
            (Value::String("owner".into()), b"owner"),
            (Value::String(MAGIC.into()), b"\xffredis\0s\0\0\0\x07\xffredis\0"),
            (Value::Hash(hash), b"\xffredis\0h\0\0\0\x01b\0\0\0\x011\0\0\0\x01a\0\0\0\0"),
            (Value::List(["x".into()].into()), b"\xffredis\0l\0\0\0\x01x"),
            (Value::SortedSet([("m".into(), 2.0)].into()), b"\xffredis\0z\0\0\0\x01m\0\0\0\x08\x40\0\0\0\0\0\0\0"),
            (Value::String("".into()), b""),
        ];
        for (value, stored) in forms {
            assert_eq!((&value.encode()[..], &Value::decode(stored.into())), (stored, &value));
        }
        let damaged = Bytes::from_static(b"\xffredis\0h\0\0\0\x09b");
        assert_eq!(Value::decode(damaged.clone()), Value::String(damaged));
    }
}
