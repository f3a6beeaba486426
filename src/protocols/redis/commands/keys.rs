//! Commands on keys of any type, their TTLs, and the clock.

use std::collections::BTreeSet;

use bytes::Bytes;
use sha1::{Digest as _, Sha1};

use super::arguments::{Time, integer, option};
use crate::{
    limits::{DATABASES, ITEM_BYTES, KEYS_NARROW_MAX},
    overlay::Overlay,
    reply::{Answer, Error, OK, Reply, SYNTAX, excerpt},
    value::Value,
};

/// The minimum page size of `SCAN`, even if `COUNT` is lower. Each call visits all keys with the
/// pattern's prefix, so small pages would be expensive.
const SCAN_KEYS_MIN: usize = KEYS_NARROW_MAX / 2;

pub fn del(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    // Check all keys first, so that a key that is too long fails the command before it deletes
    // anything.
    exists(overlay, arguments)?;
    arguments.iter().map(|key| overlay.delete(key).map(usize::from)).sum::<Result<_, _>>().map(Reply::count)
}

pub fn exists(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    arguments.iter().map(|key| overlay.exists(key).map(usize::from)).sum::<Result<_, _>>().map(Reply::count)
}

pub fn type_of(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    Ok(Reply::Status(overlay.get(&arguments[0])?.map_or("none", Value::type_name).into()))
}

pub fn expire(overlay: &mut Overlay<'_>, arguments: &[Bytes], command: &str, unit: Time) -> Answer {
    let (key, mut flags) = (&arguments[0], [false; 4]);
    for word in &arguments[2..] {
        let place = [b"NX", b"XX", b"GT", b"LT"].iter().position(|name| word.eq_ignore_ascii_case(*name));
        flags[place.ok_or_else(|| Error::new(format!("ERR Unsupported option {}", excerpt(word))))?] = true;
    }
    let [nx, xx, gt, lt] = flags;
    if nx && (xx || gt || lt) {
        return Err(Error::fixed("ERR NX and XX, GT or LT options at the same time are not compatible"));
    }
    if gt && lt {
        return Err(Error::fixed("ERR GT and LT options at the same time are not compatible"));
    }
    let (ttl_ms, has_ttl) = (unit.ttl_ms(overlay, command, &arguments[1])?, overlay.has_ttl(key)?);
    let is_refused = !overlay.exists(key)?
        || nx && has_ttl
        || xx && !has_ttl
        || gt && overlay.ttl_ms(key)?.is_none_or(|left_ms| ttl_ms <= left_ms)
        || lt && overlay.ttl_ms(key)?.is_some_and(|left_ms| ttl_ms >= left_ms);
    if !is_refused {
        overlay.expire(key, Some(ttl_ms))?;
    }
    Ok(Reply::flag(!is_refused))
}

pub fn persist(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let had_ttl = overlay.has_ttl(&arguments[0])?;
    if had_ttl {
        overlay.expire(&arguments[0], None)?;
    }
    Ok(Reply::flag(had_ttl))
}

pub fn ttl(overlay: &mut Overlay<'_>, key: &[u8], unit: Time) -> Answer {
    let Some(ttl_ms) = overlay.ttl_ms(key)? else {
        return Ok(Reply::Integer(if overlay.exists(key)? { -1 } else { -2 }));
    };
    let time_ms = ttl_ms + if unit.is_absolute() { overlay.clock_ms() } else { 0 };
    Ok(Reply::Integer((time_ms + unit.unit_ms() / 2) / unit.unit_ms()))
}

pub fn time(overlay: &mut Overlay<'_>, _: &[Bytes]) -> Answer {
    let now_ms = overlay.clock_ms();
    Ok(Reply::Array([now_ms / 1000, now_ms % 1000 * 1000].map(|part| Reply::bulk(part.to_string())).into()))
}

pub fn keys(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let mut found = Vec::new();
    overlay.list(&arguments[0], |name| {
        found.push(Reply::bulk(name.to_vec()));
        ITEM_BYTES + name.len()
    })?;
    Ok(Reply::Array(found))
}

pub fn dbsize(overlay: &mut Overlay<'_>, _: &[Bytes]) -> Answer {
    let mut count = 0;
    overlay.list(b"*", |_| {
        count += 1;
        0
    })?;
    Ok(Reply::count(count))
}

/// `SCAN`. It lists keys in the order of their hashes, so the cursor is a number that works on
/// every member, and stays valid while keys are added and deleted.
pub fn scan(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let cursor = std::str::from_utf8(&arguments[0]).ok().and_then(|text| text.parse::<u64>().ok());
    let cursor = cursor.ok_or(Error::fixed("ERR invalid cursor"))?;
    let (mut pattern, mut count, mut wanted_type) = (&b"*"[..], SCAN_KEYS_MIN, None);
    let (options, []) = arguments[1..].as_chunks() else { return Err(SYNTAX) };
    for [name, value] in options {
        match &option(name)[..] {
            b"MATCH" => pattern = value,
            b"COUNT" => count = usize::try_from(integer(value)?).ok().filter(|count| *count > 0).ok_or(SYNTAX)?,
            b"TYPE" => wanted_type = Some(value),
            _ => return Err(SYNTAX),
        }
    }
    // Filtering by type must read each key's value, so use the smallest page size then.
    let count = if wanted_type.is_some() { SCAN_KEYS_MIN } else { count.clamp(SCAN_KEYS_MIN, 10_000) };
    let mut page = BTreeSet::new();
    overlay.list(pattern, |name| {
        let place = place_of(name);
        if place >= cursor && (page.len() <= count || page.last().is_some_and(|(last, _)| place < *last)) {
            page.insert((place, Bytes::copy_from_slice(name)));
        }
        if page.len() > count + 1 {
            page.pop_last();
        }
        0
    })?;
    let next = if page.len() > count { page.pop_last().map_or(0, |(place, _)| place) } else { 0 };
    let mut names = Vec::new();
    for (_, name) in page {
        let is_wanted = match wanted_type {
            Some(wanted) => {
                overlay.get(&name)?.is_some_and(|it| wanted.eq_ignore_ascii_case(it.type_name().as_bytes()))
            }
            None => true,
        };
        names.extend(is_wanted.then_some(Reply::Bulk(name)));
    }
    Ok(Reply::Array(vec![Reply::bulk(next.to_string()), Reply::Array(names)]))
}

/// Returns a key's position in the scan order: a hash of 48 bits, so that Lua and JavaScript can
/// represent it exactly.
fn place_of(name: &[u8]) -> u64 {
    Sha1::digest(name).iter().take(6).fold(0, |place, byte| place << 8 | u64::from(*byte))
}

pub fn select(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let database = u8::try_from(integer(&arguments[0])?).ok().filter(|database| *database < DATABASES);
    overlay.database = database.ok_or(Error::fixed("ERR DB index is out of range"))?;
    Ok(OK)
}
