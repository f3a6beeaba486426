//! Adds up and ranks callers' loads, for periods and for members alike.

use std::cmp::Reverse;

use ringfence_proto::v1::{CallCount, CallerLoad, CallerOrder};

use super::prefixes::add_prefix;

/// Maximum number of a caller's different calls. A further one replaces the rarest.
const CALLS_MAX: usize = 16;

/// Adds the counts of `more` to `sum`.
pub(crate) fn add(sum: &mut CallerLoad, more: &CallerLoad) {
    sum.requests += more.requests;
    sum.refusals += more.refusals;
    sum.bytes_in += more.bytes_in;
    sum.bytes_out += more.bytes_out;
    sum.watches += more.watches;
    sum.sessions += more.sessions;
    for call in &more.calls {
        add_call(&mut sum.calls, &call.protocol, &call.method, call.requests);
    }
    for count in &more.prefixes {
        add_prefix(&mut sum.prefixes, &count.prefix, count.requests);
    }
}

pub(super) fn add_call(calls: &mut Vec<CallCount>, protocol: &str, method: &str, requests: u64) {
    if let Some(known) = calls.iter_mut().find(|call| call.method == method && call.protocol == protocol) {
        known.requests += requests;
        return;
    }
    if calls.len() >= CALLS_MAX {
        calls.sort_by_key(|call| Reverse(call.requests));
        calls.pop();
    }
    calls.push(CallCount { protocol: protocol.to_owned(), method: method.to_owned(), requests });
}

/// Returns the key that sorts the busiest caller first.
pub(crate) fn rank(load: &CallerLoad, order: CallerOrder) -> Reverse<(u64, u64)> {
    let figure = match order {
        CallerOrder::Requests => load.requests,
        CallerOrder::Refusals => load.refusals,
        CallerOrder::Bytes => load.bytes_in + load.bytes_out,
        CallerOrder::Watches => load.watches,
        CallerOrder::Sessions => load.sessions,
    };
    Reverse((figure, load.requests))
}

/// Puts the busiest calls and prefixes first. Add nothing to the load afterwards.
pub(crate) fn sort_details(load: &mut CallerLoad) {
    load.calls.sort_by_key(|call| Reverse(call.requests));
    load.prefixes.sort_by_key(|count| Reverse(count.requests));
}
