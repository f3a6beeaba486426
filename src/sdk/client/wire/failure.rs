//! Error messages for calls that got no answer.

use std::{error::Error, iter::successors};

use tonic::{Code, Status};

/// The message for a timed-out attempt, whether the transport's timer or the client's own timer
/// fired first.
pub(crate) const NO_ANSWER: &str = "no answer in time";

/// The start of tonic's message for a plain HTTP response.
const NO_GRPC: &str = "grpc-status header missing";

/// Precedes the HTTP status in tonic's message for a body that isn't gRPC, such as an error page.
const NO_GRPC_BODY: &str = "while receiving response with status: ";

/// tonic's message for a timed-out call, which has the code `Cancelled`.
const TIMEOUT_EXPIRED: &str = "Timeout expired";

/// Describes a status for users. The errors in a transport error's `source` chain repeat each
/// other, so only the root cause is included.
pub(crate) fn describe(status: &Status, connected: bool) -> String {
    let cause = sources(status).last().map(ToString::to_string);
    let timed_out = status.code() == Code::DeadlineExceeded || status.message() == TIMEOUT_EXPIRED;
    if let Some((_, http)) = status.message().split_once(NO_GRPC_BODY) {
        return format!("the answer isn't gRPC, and has the HTTP status {http}");
    }
    match cause {
        _ if timed_out => NO_ANSWER.to_owned(),
        Some(cause) if !connected => format!("no connection: {cause}"),
        None if !connected => "no connection".to_owned(),
        Some(cause) if !status.message().contains(&cause) => format!("{}: {cause}", status.message()),
        _ if status.message().starts_with(NO_GRPC) => {
            format!("{}; this may be the port of /readyz and /metrics, or a proxy without gRPC", status.message())
        }
        _ => status.message().to_owned(),
    }
}

/// A status's chain of causes, nearest first. A status from a member has none.
pub(super) fn sources(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    successors(status.source(), |error| (**error).source())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_transport_causes_appear_once() {
        #[derive(Debug, thiserror::Error)]
        #[error("{0}")]
        struct Link(&'static str, #[source] Option<Box<Link>>);
        let chain = |links: &[&'static str]| {
            let link = |inner: Option<Box<Link>>, words: &&'static str| Some(Box::new(Link(words, inner)));
            links.iter().rev().fold(None, link).map(|outer| -> Box<dyn Error + Send + Sync> { outer })
        };
        let described = |code, message: &str, links: &[&'static str]| {
            let mut status = Status::new(code, message);
            if let Some(source) = chain(links) {
                status.set_source(std::sync::Arc::from(source));
            }
            describe(&status, true)
        };
        assert_eq!(described(Code::Cancelled, "Timeout expired", &["Timeout expired"]), NO_ANSWER);
        assert_eq!(described(Code::DeadlineExceeded, "deadline", &[]), NO_ANSWER);
        let broken =
            described(Code::Unknown, "transport error", &["transport error", "connection error", "broken pipe"]);
        assert_eq!(broken, "transport error: broken pipe");
        let nested = described(Code::Unknown, "h2: broken pipe", &["h2: broken pipe", "broken pipe"]);
        assert_eq!(nested, "h2: broken pipe");
    }

    #[test]
    fn an_answer_without_grpc_names_the_ports_that_it_may_come_from() {
        let answer = Status::new(Code::Unknown, "grpc-status header missing, mapped from HTTP status code 404");
        assert!(describe(&answer, true).contains("404; this may be the port of /readyz"));
    }

    #[test]
    fn a_proxys_error_page_is_named_by_its_status() {
        let page = Status::internal("invalid compression flag: 60 while receiving response with status: 502");
        assert_eq!(describe(&page, true), "the answer isn't gRPC, and has the HTTP status 502");
    }
}
