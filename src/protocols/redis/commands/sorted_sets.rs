//! Commands on sorted sets.

use std::ops::{Bound, RangeBounds as _};

use bytes::Bytes;

use super::arguments::{integer, option};
use crate::{
    numbers::{self, places},
    overlay::Overlay,
    reply::{Answer, Error, Reply, SYNTAX, WRONG_TYPE},
    value::{Collection as _, SortedSet, Value},
};

/// How a command interprets its range arguments.
#[derive(Clone, Copy, Default)]
pub struct Order {
    pub by_score: bool,
    pub reversed: bool,
}

enum Selection {
    Ranks(i64, i64),
    Scores(Bound<f64>, Bound<f64>),
}

impl Selection {
    fn read(order: Order, first: &[u8], last: &[u8]) -> Result<Self, Error> {
        let bound = |text: &[u8]| {
            let bound = match text {
                [b'(', rest @ ..] => numbers::float(rest).map(Bound::Excluded),
                _ => numbers::float(text).map(Bound::Included),
            };
            bound.ok_or(Error::fixed("ERR min or max is not a float"))
        };
        Ok(match order {
            Order { by_score: false, .. } => Self::Ranks(integer(first)?, integer(last)?),
            Order { reversed: false, .. } => Self::Scores(bound(first)?, bound(last)?),
            Order { reversed: true, .. } => Self::Scores(bound(last)?, bound(first)?),
        })
    }

    fn of(&self, set: &SortedSet, reversed: bool) -> Vec<(Bytes, f64)> {
        let mut all: Vec<_> = set.iter().map(|(member, score)| (member.clone(), *score)).collect();
        // The sort is stable, so equal scores stay sorted by member. Adding 0.0 turns -0.0 into
        // 0.0, so that the two compare equal.
        all.sort_by(|(_, one), (_, other)| (one + 0.0).total_cmp(&(other + 0.0)));
        if reversed {
            all.reverse();
        }
        match *self {
            Self::Ranks(first, last) => all.drain(places(first, last, set.len())).collect(),
            Self::Scores(min, max) => all.into_iter().filter(|(_, score)| (min, max).contains(score)).collect(),
        }
    }
}

fn score(text: &[u8]) -> Result<f64, Error> {
    numbers::float(text).ok_or(Error::fixed("ERR value is not a valid float"))
}

fn sum(before: Option<&f64>, by: f64) -> Result<f64, Error> {
    Some(before.unwrap_or(&0.0) + by)
        .filter(|sum| !sum.is_nan())
        .ok_or(Error::fixed("ERR resulting score is not a number (NaN)"))
}

pub fn zadd(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    const FLAGS: [&[u8]; 6] = [b"NX", b"XX", b"GT", b"LT", b"CH", b"INCR"];
    let flags: Vec<_> =
        arguments[1..].iter().map(|word| option(word)).take_while(|it| FLAGS.contains(&&it[..])).collect();
    let [nx, xx, gt, lt, counts_changes, increments] = FLAGS.map(|name| flags.iter().any(|flag| flag == name));
    let (pairs @ [_, ..], []) = arguments[1 + flags.len()..].as_chunks() else { return Err(SYNTAX) };
    if nx && xx {
        return Err(Error::fixed("ERR XX and NX options at the same time are not compatible"));
    }
    if gt && lt || nx && (gt || lt) {
        return Err(Error::fixed("ERR GT, LT, and/or NX options at the same time are not compatible"));
    }
    if increments && pairs.len() > 1 {
        return Err(Error::fixed("ERR INCR option supports a single increment-element pair"));
    }
    let given = pairs.iter().map(|[text, member]| Ok((member, score(text)?))).collect::<Result<Vec<_>, Error>>()?;
    overlay.change(&arguments[0], |set: &mut SortedSet| {
        let (mut count, mut last) = (0, Reply::Nil);
        for (member, given) in given {
            let new = if increments { sum(set.get(member), given)? } else { given };
            if set.get(member).map_or(xx, |before| nx || gt && new <= *before || lt && new >= *before) {
                continue;
            }
            count += usize::from(set.insert(member.clone(), new).is_none_or(|before| counts_changes && before != new));
            last = Reply::Double(new);
        }
        Ok(if increments { last } else { Reply::count(count) })
    })
}

pub fn zincrby(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let (by, member) = (score(&arguments[1])?, &arguments[2]);
    overlay.change(&arguments[0], |set: &mut SortedSet| {
        let new = sum(set.get(member), by)?;
        set.insert(member.clone(), new);
        Ok(Reply::Double(new))
    })
}

pub fn zrem(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.change(&arguments[0], |set: &mut SortedSet| {
        Ok(Reply::count(arguments[1..].iter().filter_map(|member| set.remove(member)).count()))
    })
}

pub fn remove_range(overlay: &mut Overlay<'_>, arguments: &[Bytes], by_score: bool) -> Answer {
    let selection = Selection::read(Order { by_score, reversed: false }, &arguments[1], &arguments[2])?;
    overlay.change(&arguments[0], |set: &mut SortedSet| {
        Ok(Reply::count(selection.of(set, false).iter().filter_map(|(member, _)| set.remove(member)).count()))
    })
}

pub fn zscore(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |set: &SortedSet| set.get(&arguments[1]).copied().map_or(Reply::Nil, Reply::Double))
}

pub fn zcard(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    overlay.read(&arguments[0], |set: &SortedSet| Reply::count(set.len()))
}

pub fn zcount(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let selection = Selection::read(Order { by_score: true, reversed: false }, &arguments[1], &arguments[2])?;
    overlay.read(&arguments[0], |set| Reply::count(selection.of(set, false).len()))
}

pub fn rank(overlay: &mut Overlay<'_>, arguments: &[Bytes], reversed: bool) -> Answer {
    let all = overlay.read(&arguments[0], |set| Selection::Ranks(0, -1).of(set, reversed))?;
    Ok(all.iter().position(|(member, _)| *member == arguments[1]).map_or(Reply::Nil, Reply::count))
}

/// Implements the `ZRANGE` family. If `fixed` is `None`, the command's options choose the order.
pub fn range(overlay: &mut Overlay<'_>, arguments: &[Bytes], fixed: Option<Order>) -> Answer {
    let (mut order, mut with_scores, mut limit) = (fixed.unwrap_or_default(), false, None);
    let mut words = arguments[3..].iter();
    while let Some(word) = words.next() {
        match &option(word)[..] {
            b"WITHSCORES" => with_scores = true,
            b"BYSCORE" if fixed.is_none() => order.by_score = true,
            b"REV" if fixed.is_none() => order.reversed = true,
            b"LIMIT" => {
                let (offset, count) = words.next().zip(words.next()).ok_or(SYNTAX)?;
                limit = Some([integer(offset)?, integer(count)?]);
            }
            _ => return Err(SYNTAX),
        }
    }
    if limit.is_some() && !order.by_score {
        return Err(Error::fixed(
            "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
        ));
    }
    let selection = Selection::read(order, &arguments[1], &arguments[2])?;
    // A negative offset skips all members, and a negative count takes all remaining members.
    let [offset, count] = limit.unwrap_or([0, -1]).map(|number| usize::try_from(number).unwrap_or(usize::MAX));
    let found = overlay.read(&arguments[0], |set| selection.of(set, order.reversed))?;
    let found = found.into_iter().skip(offset).take(count);
    Ok(match with_scores {
        true => Reply::Pairs(found.flat_map(|(member, score)| [Reply::Bulk(member), Reply::Double(score)]).collect()),
        false => Reply::Array(found.map(|(member, _)| Reply::Bulk(member)).collect()),
    })
}

/// `ZINTERSTORE`, with which fair semaphores drop the holders that have timed out.
pub fn zinterstore(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    let count = usize::try_from(integer(&arguments[1])?).ok().filter(|count| *count > 0);
    let count = count.ok_or(Error::fixed("ERR at least 1 input key is needed for 'zinterstore' command"))?;
    let (names, options) = arguments[2..].split_at_checked(count).ok_or(SYNTAX)?;
    let (weights, aggregate) = weights_and_aggregate(options, count)?;
    let number = |score: f64| if score.is_nan() { 0.0 } else { score };
    let mut common: Option<SortedSet> = None;
    for (name, weight) in names.iter().zip(weights) {
        let mut set: SortedSet = match overlay.get(name)? {
            None => SortedSet::new(),
            Some(Value::SortedSet(set)) => {
                set.iter().map(|(member, score)| (member.clone(), number(score * weight))).collect()
            }
            Some(Value::Set(set)) => set.iter().map(|member| (member.clone(), weight)).collect(),
            Some(_) => return Err(WRONG_TYPE),
        };
        overlay.spend(set.len())?;
        if let Some(common) = common {
            set.retain(|member, score| {
                common.get(member).map(|other| *score = number(aggregate(*other, *score))).is_some()
            });
        }
        common = Some(set);
    }
    let common = common.unwrap_or_default();
    let reply = Reply::count(common.len());
    overlay.update(&arguments[0], common.into_value())?;
    overlay.expire(&arguments[0], None).map(|()| reply)
}

type Aggregate = fn(f64, f64) -> f64;

fn weights_and_aggregate(mut options: &[Bytes], count: usize) -> Result<(Vec<f64>, Aggregate), Error> {
    let (mut weights, mut aggregate): (_, Aggregate) = (vec![1.0; count], std::ops::Add::add);
    while let [word, rest @ ..] = options {
        let (name, values) = (option(word), if option(word) == b"WEIGHTS" { count } else { 1 });
        let (values, rest) = rest.split_at_checked(values).ok_or(SYNTAX)?;
        match (&name[..], &option(&values[0])[..]) {
            (b"WEIGHTS", _) => {
                let given = values.iter().map(|text| numbers::float(text)).collect::<Option<_>>();
                weights = given.ok_or(Error::fixed("ERR weight value is not a float"))?;
            }
            (b"AGGREGATE", b"SUM") => aggregate = std::ops::Add::add,
            (b"AGGREGATE", b"MIN") => aggregate = f64::min,
            (b"AGGREGATE", b"MAX") => aggregate = f64::max,
            _ => return Err(SYNTAX),
        }
        options = rest;
    }
    Ok((weights, aggregate))
}
