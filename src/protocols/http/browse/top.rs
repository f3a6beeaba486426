//! The busiest callers, with the fields of `ringfence --json cluster top`.

use ringfence_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use crate::shapes::Prefix;

/// The busiest callers of the last minute, on all members.
#[derive(Serialize, JsonSchema)]
pub struct Top {
    callers: Vec<CallerLoad>,
    /// Whether there are further callers.
    more: bool,
    /// The time that the counts cover.
    window_ms: u64,
    /// The requests of all callers, listed or not.
    requests: u64,
    /// 0 if the counts are exact. Otherwise each caller may have sent this many more requests.
    missed_requests_max: u64,
    /// The members that didn't answer. Their callers are missing.
    silent_members: Vec<u64>,
    /// The members whose version counts no callers.
    older_members: Vec<u64>,
}

/// The load that one user causes from one address.
#[derive(Serialize, JsonSchema)]
struct CallerLoad {
    /// `user`, `anonymous`, `machine` (a machine token) or `rejected` (invalid credentials).
    identity: String,
    user: Option<String>,
    address: String,
    requests: u64,
    refusals: u64,
    bytes_in: u64,
    bytes_out: u64,
    /// The watches that are open now.
    watches: u64,
    /// The live sessions that the caller has opened or renewed.
    sessions: u64,
    /// The members that the caller has used.
    members: Vec<u64>,
    /// The most frequent calls, estimated from a sample.
    calls: Vec<CallCount>,
    /// The most frequent prefixes, estimated from a sample. The empty one stands for the rest.
    prefixes: Vec<PrefixCount>,
}

#[derive(Serialize, JsonSchema)]
struct CallCount {
    protocol: String,
    method: String,
    requests: u64,
}

#[derive(Serialize, JsonSchema)]
struct PrefixCount {
    #[serde(flatten)]
    prefix: Prefix,
    requests: u64,
}

impl From<v1::ClusterTopResponse> for Top {
    fn from(top: v1::ClusterTopResponse) -> Self {
        Self {
            callers: top.callers.into_iter().map(CallerLoad::from).collect(),
            more: top.more,
            window_ms: top.window_ms,
            requests: top.requests,
            missed_requests_max: top.missed_requests_max,
            silent_members: top.silent_members,
            older_members: top.older_members,
        }
    }
}

impl From<v1::CallerLoad> for CallerLoad {
    fn from(load: v1::CallerLoad) -> Self {
        let call = |v1::CallCount { protocol, method, requests }| CallCount { protocol, method, requests };
        let prefix = |v1::PrefixCount { prefix, requests }| PrefixCount { prefix: prefix[..].into(), requests };
        Self {
            identity: load.identity,
            user: Some(load.user).filter(|user| !user.is_empty()),
            address: load.address,
            requests: load.requests,
            refusals: load.refusals,
            bytes_in: load.bytes_in,
            bytes_out: load.bytes_out,
            watches: load.watches,
            sessions: load.sessions,
            members: load.members,
            calls: load.calls.into_iter().map(call).collect(),
            prefixes: load.prefixes.into_iter().map(prefix).collect(),
        }
    }
}
