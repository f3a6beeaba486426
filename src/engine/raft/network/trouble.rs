//! Explains why a member is unreachable, and logs the reason if the failure persists.

use std::{
    collections::HashMap,
    error::Error,
    io,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tonic::{Code, Status};

use super::sockets::tls_failure;

/// How long a failure must last before it is logged. The member may be restarting, or starting
/// later than the others.
const LOG_AFTER: Duration = Duration::from_secs(5);
/// The minimum time between two log messages with the same reason.
const PAUSE: Duration = Duration::from_secs(60);

/// Explains why a call to a member failed. Transports often leave the status message empty, and put
/// the cause at the end of the error's source chain.
pub fn reason(status: &Status) -> String {
    if let Some(why) = tls_failure(&sources(status).collect::<Vec<_>>(), of_system) {
        return why;
    }
    if let Some(error) = sources(status).filter_map(|error| error.downcast_ref::<io::Error>()).last() {
        return of_system(error);
    }
    let cause = sources(status).last().map(ToString::to_string).unwrap_or_default();
    match (status.code(), status.message()) {
        // The HTTP/2 client gives this error when the server responds in an older protocol, such as
        // HTTP/1.
        _ if cause.contains("frame with invalid size") => {
            "the server at that address doesn't speak gRPC, so it is not a member's peer port".to_owned()
        }
        (Code::Unimplemented, "") => {
            "that address is not a member's peer port; is it the client port, or another service?".to_owned()
        }
        (_, "") if cause.is_empty() => format!("it answers {:?}, and nothing else", status.code()),
        (_, "") => cause,
        (_, message) if message.contains(&cause) => message.to_owned(),
        (_, message) => format!("{message}: {cause}"),
    }
}

/// Returns the chain of errors that caused this status.
pub fn sources(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |error| (*error).source())
}

fn of_system(error: &io::Error) -> String {
    use io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable, TimedOut, UnexpectedEof};
    match error.kind() {
        ConnectionRefused => "nobody listens there (connection refused)".to_owned(),
        HostUnreachable | NetworkUnreachable => format!("there is no route to that host ({error})"),
        TimedOut => "no connection in time: the host is down, packets to it are dropped, or the name's lookup is slow"
            .to_owned(),
        UnexpectedEof => {
            "it closes the connection without an answer: it is stopping, or is not a member's peer port".to_owned()
        }
        _ if error.to_string().contains("lookup address") => format!("the name can't be resolved ({error})"),
        _ => error.to_string(),
    }
}

/// Tracks unreachable members, to limit calls to them, and log messages about them.
#[derive(Debug, Default)]
pub struct Troubles {
    /// The current failures, by address.
    open: Mutex<HashMap<String, Trouble>>,
}

#[derive(Debug)]
struct Trouble {
    since: Instant,
    /// A connection has failed. A timeout or a refusal doesn't count.
    is_disconnected: bool,
    /// The last logged reason, and its time.
    logged: Option<(String, Instant)>,
}

impl Troubles {
    /// Records a failed call. Returns the reason if it should be logged now.
    pub fn failed(&self, address: &str, status: &Status, now: Instant) -> Option<String> {
        let mut open = self.open.lock();
        let trouble =
            open.entry(address.to_owned()).or_insert(Trouble { since: now, is_disconnected: false, logged: None });
        trouble.is_disconnected |=
            matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled);
        if now.duration_since(trouble.since) < LOG_AFTER {
            return None;
        }
        let why = reason(status);
        let pause = |logged: &str| if logged == why { PAUSE } else { LOG_AFTER };
        if trouble.logged.as_ref().is_some_and(|(logged, at)| now.duration_since(*at) < pause(logged)) {
            return None;
        }
        trouble.logged = Some((why.clone(), now));
        Some(why)
    }

    pub fn is_disconnected(&self, address: &str) -> bool {
        self.open.lock().get(address).is_some_and(|trouble| trouble.is_disconnected)
    }

    /// Records a successful call. Returns true if the member's earlier failures were logged.
    pub fn over(&self, address: &str) -> bool {
        self.open.lock().remove(address).is_some_and(|trouble| trouble.logged.is_some())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn status(error: io::Error) -> Status {
        let mut status = Status::unavailable("tcp connect error");
        status.set_source(Arc::new(error));
        status
    }

    #[test]
    fn no_reason_is_empty() {
        for (status, word) in [
            (Status::unimplemented(""), "peer port"),
            (Status::unknown(""), "Unknown"),
            (Status::failed_precondition("this is node 2"), "this is node 2"),
            (status(io::ErrorKind::ConnectionRefused.into()), "nobody listens"),
            (status(io::ErrorKind::TimedOut.into()), "in time"),
            (status(io::Error::other("odd")), "odd"),
        ] {
            let reason = reason(&status);
            assert!(reason.contains(word), "{status:?}: {reason}");
        }
    }

    #[test]
    fn only_persistent_failures_and_their_end_are_logged() {
        let (troubles, began) = (Troubles::default(), Instant::now());
        let fails = |after, error: io::ErrorKind| troubles.failed("a:1", &status(error.into()), began + after);
        assert_eq!(fails(Duration::ZERO, io::ErrorKind::ConnectionRefused), None);
        assert!(!troubles.over("a:1"), "it was brief");
        assert_eq!(fails(Duration::ZERO, io::ErrorKind::ConnectionRefused), None);
        assert!(fails(LOG_AFTER, io::ErrorKind::ConnectionRefused).is_some());
        assert_eq!(fails(LOG_AFTER * 2, io::ErrorKind::ConnectionRefused), None, "that was said");
        assert!(fails(LOG_AFTER * 2, io::ErrorKind::TimedOut).is_some(), "that wasn't");
        assert!(fails(LOG_AFTER * 2 + PAUSE, io::ErrorKind::TimedOut).is_some());
        assert!(troubles.over("a:1") && !troubles.over("a:1"));
    }

    #[test]
    fn only_a_failed_connection_disconnects_and_only_until_the_next_success() {
        let troubles = Troubles::default();
        for code in [Code::DeadlineExceeded, Code::FailedPrecondition, Code::ResourceExhausted, Code::Unavailable] {
            troubles.failed("host:1", &Status::new(code, ""), Instant::now());
            assert_eq!(troubles.is_disconnected("host:1"), code == Code::Unavailable, "{code:?}");
        }
        troubles.over("host:1");
        assert!(!troubles.is_disconnected("host:1"));
    }
}
