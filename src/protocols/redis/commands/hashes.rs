//! Commands on hashes.

use bytes::Bytes;

use super::arguments::{integer, pairs};
use crate::{
    numbers,
    overlay::Overlay,
    reply::{Answer, Error, OVERFLOW, Reply},
    value::Hash,
};

pub fn set(overlay: &mut Overlay<'_>, arguments: &[Bytes], command: &str) -> Answer {
    let pairs = pairs(command, &arguments[1..])?;
    overlay.change(&arguments[0], |hash: &mut Hash| {
        Ok(Reply::count(pairs.iter().filter(|[field, value]| hash.set(field.clone(), value.clone())).count()))
    })
}

pub fn hsetnx(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.change(&arguments[0], |hash: &mut Hash| {
        Ok(Reply::flag(hash.get(&arguments[1]).is_none() && hash.set(arguments[1].clone(), arguments[2].clone())))
    })
}

pub fn hincrby(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let (field, by) = (&arguments[1], integer(&arguments[2])?);
    overlay.change(&arguments[0], |hash: &mut Hash| {
        let before = hash.get(field).map_or(Some(0), |text| numbers::integer(&text));
        let sum = before.ok_or(Error::fixed("ERR hash value is not an integer"))?.checked_add(by).ok_or(OVERFLOW)?;
        hash.set(field.clone(), sum.to_string().into());
        Ok(Reply::Integer(sum))
    })
}

pub fn hdel(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.change(&arguments[0], |hash: &mut Hash| {
        Ok(Reply::count(arguments[1..].iter().filter(|field| hash.remove(field)).count()))
    })
}

pub fn hget(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |hash: &Hash| Reply::or_nil(hash.get(&arguments[1])))
}

pub fn hmget(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |hash: &Hash| {
        Reply::Array(arguments[1..].iter().map(|field| Reply::or_nil(hash.get(field))).collect())
    })
}

pub fn hexists(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |hash: &Hash| Reply::flag(hash.get(&arguments[1]).is_some()))
}

pub fn hlen(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |hash: &Hash| Reply::count(hash.len()))
}

pub fn hkeys(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |hash: &Hash| Reply::list(hash.entries().map(|[field, _]| field)))
}

pub fn hvals(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |hash: &Hash| Reply::list(hash.entries().map(|[_, value]| value)))
}

pub fn hgetall(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |hash: &Hash| Reply::Map(hash.entries().flatten().cloned().map(Reply::Bulk).collect()))
}
