//! Commands on strings and counters.

use bytes::Bytes;

use super::arguments::{Time, integer, option, pairs};
use crate::{
    numbers::places,
    overlay::Overlay,
    reply::{Answer, Error, OK, OVERFLOW, Reply, SYNTAX},
    value::Value,
};

#[derive(Clone, Copy, PartialEq)]
enum Condition<'a> {
    Absent,
    Present,
    Equal(&'a Bytes),
    NotEqual(&'a Bytes),
}

impl Condition<'_> {
    fn holds(self, overlay: &mut Overlay<'_>, key: &[u8]) -> Result<bool, Error> {
        Ok(match self {
            Self::Absent => !overlay.exists(key)?,
            Self::Present => overlay.exists(key)?,
            Self::Equal(wanted) => overlay.string(key)?.as_ref() == Some(wanted),
            Self::NotEqual(unwanted) => overlay.string(key)?.as_ref() != Some(unwanted),
        })
    }
}

#[derive(Default)]
struct SetOptions<'a> {
    condition: Option<Condition<'a>>,
    time: Option<(Time, &'a Bytes)>,
    keeps_ttl: bool,
    gets: bool,
}

impl<'a> SetOptions<'a> {
    fn read(arguments: &'a [Bytes]) -> Option<Self> {
        let (mut options, mut words) = (Self::default(), arguments.iter());
        while let Some(word) = words.next() {
            let before = (options.condition, options.time.map(|(unit, _)| unit));
            match &option(word)[..] {
                b"NX" => options.condition = Some(Condition::Absent),
                b"XX" => options.condition = Some(Condition::Present),
                b"IFEQ" => options.condition = Some(Condition::Equal(words.next()?)),
                b"IFNE" => options.condition = Some(Condition::NotEqual(words.next()?)),
                b"GET" => options.gets = true,
                b"KEEPTTL" => options.keeps_ttl = true,
                other => options.time = Some((Time::of_option(other)?, words.next()?)),
            }
            // An option may be repeated, but not contradicted.
            if before.0.is_some() && before.0 != options.condition
                || before.1.is_some() && before.1 != options.time.map(|(unit, _)| unit)
            {
                return None;
            }
        }
        (!options.keeps_ttl || options.time.is_none()).then_some(options)
    }
}

fn store(overlay: &mut Overlay<'_>, key: &[u8], value: &Bytes, ttl_ms: Option<i64>) -> Result<(), Error> {
    overlay.replace(key, value.clone())?;
    overlay.expire(key, ttl_ms)
}

pub fn set(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let (key, value, options) = (&arguments[0], &arguments[1], SetOptions::read(&arguments[2..]).ok_or(SYNTAX)?);
    let ttl_ms = options.time.map(|(unit, text)| unit.positive_ttl_ms(overlay, "set", text)).transpose()?;
    let before = options.gets.then(|| get(overlay, arguments)).transpose()?;
    if !options.condition.map_or(Ok(true), |condition| condition.holds(overlay, key))? {
        return Ok(before.unwrap_or(Reply::Nil));
    }
    overlay.replace(key, value.clone())?;
    if !options.keeps_ttl {
        overlay.expire(key, ttl_ms)?;
    }
    Ok(before.unwrap_or(OK))
}

pub fn set_with_ttl(overlay: &mut Overlay<'_>, arguments: &[Bytes], command: &str, unit: Time) -> Answer {
    let ttl_ms = unit.positive_ttl_ms(overlay, command, &arguments[1])?;
    store(overlay, &arguments[0], &arguments[2], Some(ttl_ms)).map(|()| OK)
}

pub fn mset(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let pairs = pairs("mset", arguments)?;
    // Check all keys first, so that a key that is too long fails the command before it writes
    // anything.
    pairs.iter().try_for_each(|[key, _]| overlay.exists(key).map(drop))?;
    pairs.iter().try_for_each(|[key, value]| store(overlay, key, value, None)).map(|()| OK)
}

pub fn msetnx(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    for [key, _] in pairs("msetnx", arguments)? {
        if overlay.exists(key)? {
            return Ok(Reply::flag(false));
        }
    }
    mset(overlay, arguments).map(|_| Reply::flag(true))
}

pub fn get(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.string(&arguments[0]).map(Reply::or_nil)
}

pub fn mget(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let values = arguments.iter().map(|key| match overlay.get(key)? {
        Some(Value::String(text)) => Ok(Reply::Bulk(text.clone())),
        _ => Ok(Reply::Nil),
    });
    values.collect::<Result<_, _>>().map(Reply::Array)
}

pub fn getset(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let before = get(overlay, arguments)?;
    store(overlay, &arguments[0], &arguments[1], None).map(|()| before)
}

pub fn getdel(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let before = get(overlay, arguments)?;
    overlay.delete(&arguments[0]).map(|_| before)
}

pub fn getex(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let ttl_ms = match &arguments[1..] {
        [] => return get(overlay, arguments),
        [word] if option(word) == b"PERSIST" => None,
        [word, time] => Some(Time::of_option(&option(word)).ok_or(SYNTAX)?.positive_ttl_ms(overlay, "getex", time)?),
        _ => return Err(SYNTAX),
    };
    let value = overlay.string(&arguments[0])?;
    if value.is_some() {
        overlay.expire(&arguments[0], ttl_ms)?;
    }
    Ok(Reply::or_nil(value))
}

pub fn delex(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let condition = match &arguments[1..] {
        [] => Condition::Present,
        [word, value] if option(word) == b"IFEQ" => Condition::Equal(value),
        [word, value] if option(word) == b"IFNE" => Condition::NotEqual(value),
        _ => return Err(SYNTAX),
    };
    Ok(Reply::flag(condition.holds(overlay, &arguments[0])? && overlay.delete(&arguments[0])?))
}

pub fn strlen(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    Ok(Reply::count(overlay.string(&arguments[0])?.map_or(0, |text| text.len())))
}

pub fn getrange(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let (first, last) = (integer(&arguments[1])?, integer(&arguments[2])?);
    let text = overlay.string(&arguments[0])?.unwrap_or_default();
    Ok(Reply::Bulk(text.slice(places(first, last, text.len()))))
}

/// Adds `by` to a counter. `None` means that the amount itself overflowed, which gives the overflow
/// error.
pub fn add(overlay: &mut Overlay<'_>, key: &[u8], by: Option<i64>) -> Answer {
    let before = overlay.string(key)?.map_or(Ok(0), |text| integer(&text))?;
    let sum = by.and_then(|by| before.checked_add(by)).ok_or(OVERFLOW)?;
    overlay.update(key, Some(Value::String(sum.to_string().into()))).map(|()| Reply::Integer(sum))
}

/// `RINGFENCE.TOKEN`: returns a key's fencing token. A lock holder also passes the value that it
/// stored in the key, so that it never receives the token of a later holder.
pub fn token(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    if arguments.len() > 2 {
        return Err(Error::arity("ringfence.token"));
    }
    let (token, value) = (overlay.token(&arguments[0])?, overlay.string(&arguments[0])?);
    let is_own = arguments.get(1).is_none_or(|own| value.as_ref() == Some(own));
    Ok(token.filter(|_| is_own).map_or(Reply::Nil, |token| Reply::Integer(token.cast_signed())))
}
