//! Request counts and latencies by protocol, method and outcome.

use std::time::Duration;

use crate::{Counter, Gauge, Histogram, Table, Text};

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The request succeeded.
    Ok,
    /// The request is invalid, or the state or the access rules don't allow it.
    Refused,
    /// The member couldn't serve the request: the member has no leader, is overloaded, or doesn't
    /// know the outcome.
    Failed,
    /// The client's deadline passed.
    Timeout,
    /// The client left before it got an answer.
    Cancelled,
}

impl Outcome {
    const ALL: [(Self, &str); 5] = [
        (Self::Ok, "ok"),
        (Self::Refused, "refused"),
        (Self::Failed, "failed"),
        (Self::Timeout, "timeout"),
        (Self::Cancelled, "cancelled"),
    ];

    /// Returns the outcome's label value.
    pub fn name(self) -> &'static str {
        Self::ALL.get(self as usize).map_or("", |(_, name)| name)
    }

    /// Converts a gRPC status code.
    pub fn of_grpc(code: u32) -> Self {
        match code {
            0 => Self::Ok,
            1 => Self::Cancelled,
            4 => Self::Timeout,
            // `UNKNOWN`, `RESOURCE_EXHAUSTED`, `INTERNAL`, `UNAVAILABLE` and `DATA_LOSS`.
            2 | 8 | 13 | 14 | 15 => Self::Failed,
            _ => Self::Refused,
        }
    }

    /// Takes any error for a refusal.
    pub fn of_result<T, E>(result: &Result<T, E>) -> Self {
        if result.is_ok() { Self::Ok } else { Self::Refused }
    }

    /// Converts an HTTP status code.
    pub fn of_http(status: u16) -> Self {
        match status {
            ..400 => Self::Ok,
            // 429 counts as a failure, because it means that this member is overloaded.
            429 | 500.. => Self::Failed,
            _ => Self::Refused,
        }
    }
}

/// The requests of one protocol.
#[derive(Debug)]
pub struct Requests {
    protocol: &'static str,
    methods: Table<Method>,
}

/// The requests of one method.
#[derive(Debug, Default)]
pub struct Method {
    outcomes: [Counter; Outcome::ALL.len()],
    /// Counts by gRPC status code. They stay zero for other protocols.
    codes: [Counter; CODES.len()],
    open: Gauge,
    times: Histogram,
}

/// The names of gRPC's status codes by number, as Go's libraries and the metrics' labels spell
/// them.
pub const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

impl Method {
    /// Returns the number of finished calls for each gRPC status code, indexed like [`CODES`].
    pub fn ended_by_code(&self) -> [u64; CODES.len()] {
        self.codes.each_ref().map(Counter::get)
    }

    /// Streams that are open. Unary calls aren't counted here.
    pub fn open(&self) -> u64 {
        self.open.get()
    }

    /// Returns the latencies of the method's requests.
    pub fn times(&self) -> &Histogram {
        &self.times
    }
}

/// Calls of the Rust client, over links.
pub static LINK: Requests = Requests::new("link");
/// Requests of the native gRPC API.
pub static GRPC: Requests = Requests::new("grpc");
/// Requests of etcd's API, over gRPC or JSON.
pub static ETCD: Requests = Requests::new("etcd");
/// Requests of the HTTP API and the web page.
pub static HTTP: Requests = Requests::new("http");
/// Requests of ZooKeeper clients.
pub static ZOOKEEPER: Requests = Requests::new("zookeeper");
/// Requests of Redis clients.
pub static REDIS: Requests = Requests::new("redis");

/// For each protocol, the methods that write keys or change leases.
const WRITES: [(&Requests, &[&str]); 6] = [
    (&LINK, &["Kv/Put", "Kv/Delete", "Kv/Txn"]),
    (&GRPC, &["Kv/Put", "Kv/Delete", "Kv/Txn"]),
    (
        &ETCD,
        &[
            "KV/Put",
            "KV/DeleteRange",
            "KV/Txn",
            "Lease/LeaseGrant",
            "Lease/LeaseRevoke",
            "/v3/kv/put",
            "/v3/kv/deleterange",
            "/v3/kv/txn",
        ],
    ),
    (&HTTP, &["PUT /v1/kv/{key}", "DELETE /v1/kv/{key}", "DELETE /v1/kv/{prefix}/"]),
    (&ZOOKEEPER, &["create", "delete", "setData", "setACL", "multi"]),
    (&REDIS, &["set", "setnx", "del", "unlink", "expire", "pexpire", "exec", "eval", "evalsha"]),
];

/// Counts the writes that failed, timed out or were abandoned by their client. Typical causes are
/// overload, and the lack of a leader or a majority.
pub fn writes_failed() -> u64 {
    let methods = WRITES.iter().flat_map(|(protocol, methods)| methods.iter().filter_map(|method| protocol.of(method)));
    let failed = [Outcome::Failed, Outcome::Timeout, Outcome::Cancelled];
    methods
        .flat_map(|method| failed.iter().filter_map(|outcome| method.outcomes.get(*outcome as usize)))
        .map(Counter::get)
        .sum()
}

impl Requests {
    const fn new(protocol: &'static str) -> Self {
        Self { protocol, methods: Table::new() }
    }

    /// Returns the protocol's label value.
    pub fn door(&self) -> &'static str {
        self.protocol
    }

    /// Whether this method already has a row of counters.
    pub fn knows(&self, method: &str) -> bool {
        self.methods.known(method).is_some()
    }

    /// The requests of one method, if there were any.
    pub fn of(&self, method: &str) -> Option<&Method> {
        self.methods.known(method)
    }

    /// Counts a finished request. Pass only names of methods that exist, because each new name
    /// takes one of a fixed number of rows; see [`Table::row`].
    pub fn ended(&self, method: &str, outcome: Outcome, time: Duration) {
        self.method_ended(method, outcome, time);
    }

    /// Like [`Requests::ended`], for a call that ended with this gRPC status code.
    pub fn call_ended(&self, method: &str, code: u32, time: Duration) {
        let method = self.method_ended(method, Outcome::of_grpc(code), time);
        if let Some(count) = method.codes.get(code as usize) {
            count.add_one();
        }
    }

    fn method_ended(&self, method: &str, outcome: Outcome, time: Duration) -> &Method {
        let method = self.methods.row(method);
        if let Some(count) = method.outcomes.get(outcome as usize) {
            count.add_one();
        }
        method.times.took(time);
        method
    }

    /// Counts a stream as open, until [`Requests::stream_ended`]. Pass only names of methods that
    /// exist.
    pub fn stream_begun(&self, method: &str) {
        self.methods.row(method).open.add_one();
    }

    /// Counts the end of a stream that [`Requests::stream_begun`] counted as open.
    pub fn stream_ended(&self, method: &str) {
        self.methods.row(method).open.take_one();
    }
}

pub(crate) fn write(text: &mut Text) {
    let protocols = [&LINK, &GRPC, &ETCD, &HTTP, &ZOOKEEPER, &REDIS];
    let methods = || {
        protocols
            .iter()
            .flat_map(|protocol| protocol.methods.rows().map(|(name, method)| (protocol.protocol, name, method)))
    };
    text.family("requests_total", "counter", "Requests that have ended, by protocol (door), method and outcome.");
    for (protocol, name, method) in methods() {
        for ((_, outcome), count) in Outcome::ALL.iter().zip(&method.outcomes) {
            let labels = [("door", protocol), ("method", name), ("outcome", *outcome)];
            text.sample("requests_total", &labels, count.get());
        }
    }
    text.family("request_duration_seconds", "histogram", "From a request to the end of its answer.");
    for (protocol, name, method) in methods() {
        text.histogram("request_duration_seconds", &[("door", protocol), ("method", name)], &method.times);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_are_listed_in_the_order_of_their_discriminants() {
        for (place, (outcome, _)) in Outcome::ALL.iter().enumerate() {
            assert_eq!(*outcome as usize, place);
        }
        assert_eq!(Outcome::of_grpc(14), Outcome::Failed);
        assert_eq!(Outcome::of_grpc(9), Outcome::Refused);
        assert_eq!(
            [200, 304, 404, 429, 503].map(Outcome::of_http)[2..],
            [Outcome::Refused, Outcome::Failed, Outcome::Failed]
        );
    }

    #[test]
    fn a_request_counts_once_by_outcome_and_once_by_time() {
        static PROTOCOL: Requests = Requests::new("test");
        PROTOCOL.ended("Kv/Put", Outcome::Failed, Duration::from_millis(3));
        assert!(PROTOCOL.knows("Kv/Put") && !PROTOCOL.knows("Kv/Range"));
        let method = PROTOCOL.methods.row("Kv/Put");
        assert_eq!(method.outcomes.each_ref().map(Counter::get), [0, 0, 1, 0, 0]);
        assert_eq!(method.times.cumulated().last().map(|(_, count)| count), Some(1));
        assert_eq!(method.ended_by_code(), [0; CODES.len()], "it wasn't a gRPC call");
    }

    #[test]
    fn a_call_counts_by_its_code_and_a_stream_while_it_is_open() {
        static PROTOCOL: Requests = Requests::new("test");
        PROTOCOL.stream_begun("Watch/Watch");
        let method = PROTOCOL.of("Watch/Watch").unwrap();
        assert_eq!((method.open(), method.ended_by_code()), (1, [0; CODES.len()]));
        PROTOCOL.stream_ended("Watch/Watch");
        PROTOCOL.call_ended("Watch/Watch", 14, Duration::ZERO);
        let unavailable = CODES.iter().position(|code| *code == "Unavailable").unwrap();
        assert_eq!((method.open(), method.ended_by_code()[unavailable]), (0, 1));
        assert_eq!(method.outcomes.each_ref().map(Counter::get), [0, 0, 1, 0, 0]);
    }
}
