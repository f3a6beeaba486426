//! Commands on sets, in which read-write locks keep their readers.

use bytes::Bytes;

use crate::{
    overlay::Overlay,
    reply::{Answer, Reply},
    value::Set,
};

pub fn sadd(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.change(&arguments[0], |set: &mut Set| {
        Ok(Reply::count(arguments[1..].iter().filter(|member| set.insert(Bytes::clone(member))).count()))
    })
}

pub fn srem(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.change(&arguments[0], |set: &mut Set| {
        Ok(Reply::count(arguments[1..].iter().filter(|member| set.remove(*member)).count()))
    })
}

pub fn scard(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |set: &Set| Reply::count(set.len()))
}

pub fn sismember(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |set: &Set| Reply::flag(set.contains(&arguments[1])))
}

pub fn smembers(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |set: &Set| Reply::Set(set.iter().cloned().map(Reply::Bulk).collect()))
}
