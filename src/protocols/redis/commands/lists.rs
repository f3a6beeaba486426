//! Commands on lists.

use std::time::Duration;

use bytes::Bytes;

use super::arguments::integer;
use crate::{
    numbers::{self, places},
    overlay::Overlay,
    reply::{Answer, Error, OK, Reply, WRONG_TYPE},
    value::List,
};

#[derive(Clone, Copy)]
pub enum Side {
    Left,
    Right,
}

impl Side {
    fn pop(self, list: &mut List) -> Option<Bytes> {
        match self {
            Self::Left => list.pop_front(),
            Self::Right => list.pop_back(),
        }
    }
}

pub fn push(overlay: &mut Overlay<'_>, arguments: &[Bytes], side: Side) -> Answer {
    overlay.change(&arguments[0], |list: &mut List| {
        match side {
            Side::Left => arguments[1..].iter().for_each(|item| list.push_front(item.clone())),
            Side::Right => list.extend(arguments[1..].iter().cloned()),
        }
        Ok(Reply::count(list.len()))
    })
}

pub fn pop(overlay: &mut Overlay<'_>, arguments: &[Bytes], command: &str, side: Side) -> Answer {
    let count = match &arguments[1..] {
        [] => return overlay.change(&arguments[0], |list| Ok(Reply::or_nil(side.pop(list)))),
        [count] => numbers::integer(count).and_then(|count| usize::try_from(count).ok()),
        _ => return Err(Error::arity(command)),
    };
    let count = count.ok_or(Error::fixed("ERR value is out of range, must be positive"))?;
    overlay.change(&arguments[0], |list: &mut List| {
        if list.is_empty() {
            return Ok(Reply::NilArray);
        }
        Ok(Reply::Array(std::iter::from_fn(|| side.pop(list)).take(count).map(Reply::Bulk).collect()))
    })
}

/// Returns the keys of a blocking pop, and its timeout if it has one.
pub fn keys_and_timeout(arguments: &[Bytes]) -> Result<(&[Bytes], Option<Duration>), Error> {
    /// The longest timeout, about ten years. Tokio's timers can't wait much longer.
    const SECONDS_MAX: f64 = 3e8;
    let (keys, timeout) = arguments.split_at(arguments.len() - 1);
    match numbers::float(&timeout[0]).filter(|seconds| seconds.is_finite()) {
        None => Err(Error::fixed("ERR timeout is not a float or out of range")),
        Some(seconds) if seconds < 0.0 => Err(Error::fixed("ERR timeout is negative")),
        Some(seconds) => Ok((keys, (seconds > 0.0).then(|| Duration::from_secs_f64(seconds.min(SECONDS_MAX))))),
    }
}

/// Makes one attempt of a blocking pop. The waiting happens in the connection's task; inside a
/// script or a transaction, the command doesn't wait.
pub fn pop_first(overlay: &mut Overlay<'_>, arguments: &[Bytes], side: Side) -> Answer {
    for key in keys_and_timeout(arguments)?.0 {
        if let Some(item) = overlay.change(key, |list| Ok(side.pop(list)))? {
            return Ok(Reply::list([key, &item]));
        }
    }
    Ok(Reply::NilArray)
}

/// Makes a later attempt. A waiting client takes a key of another type for an empty list.
pub fn pop_again(overlay: &mut Overlay<'_>, arguments: &[Bytes], side: Side) -> Answer {
    for key in keys_and_timeout(arguments)?.0 {
        match overlay.change(key, |list| Ok(side.pop(list))) {
            Ok(Some(item)) => return Ok(Reply::list([key, &item])),
            Err(error) if error != WRONG_TYPE => return Err(error),
            _ => {}
        }
    }
    Ok(Reply::NilArray)
}

pub fn llen(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |list: &List| Reply::count(list.len()))
}

pub fn lindex(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let index = integer(&arguments[1])?;
    overlay
        .read(&arguments[0], |list: &List| Reply::or_nil(list.range(places(index, index, list.len())).next().cloned()))
}

pub fn lrange(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let (first, last) = (integer(&arguments[1])?, integer(&arguments[2])?);
    overlay.read(&arguments[0], |list: &List| Reply::list(list.range(places(first, last, list.len()))))
}

pub fn ltrim(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let (first, last) = (integer(&arguments[1])?, integer(&arguments[2])?);
    overlay.change(&arguments[0], |list: &mut List| {
        *list = list.range(places(first, last, list.len())).cloned().collect();
        Ok(OK)
    })
}

pub fn lrem(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let (count, unwanted) = (integer(&arguments[1])?, &arguments[2]);
    overlay.change(&arguments[0], |list: &mut List| {
        let found = list.iter().filter(|item| *item == unwanted).count();
        let removed =
            if count == 0 { found } else { found.min(usize::try_from(count.unsigned_abs()).unwrap_or(found)) };
        let (mut place, going) = (0, if count < 0 { found - removed..found } else { 0..removed });
        list.retain(|item| {
            place += usize::from(item == unwanted);
            item != unwanted || !going.contains(&(place - 1))
        });
        Ok(Reply::count(removed))
    })
}
