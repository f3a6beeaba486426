//! Enforces a call's deadline: the handler is cancelled when its client has stopped waiting.

use std::{future::Future, time::Duration};

use http::HeaderMap;
use ringfence_proto::IMPATIENT;
use ringfence_service::{Interest, Patience};
use tokio::time::timeout;
use tonic::Status;

use crate::errors::deadline_exceeded;

/// The gRPC header that carries the timeout.
const TIMEOUT: &str = "grpc-timeout";
/// Maximum number of digits in a timeout.
const DIGITS_MAX: usize = 8;

/// Awaits `answer` for at most `time`. On a timeout, passes DEADLINE_EXCEEDED to `refuse`, and
/// returns the result.
pub async fn within<T>(time: Option<Duration>, answer: impl Future<Output = T>, refuse: impl FnOnce(Status) -> T) -> T {
    let Some(time) = time else { return answer.await };
    timeout(time, answer).await.unwrap_or_else(|_| refuse(deadline_exceeded()))
}

/// Reads how long a request's caller waits: in all, and on a member that is cut off.
pub fn interest(headers: &HeaderMap) -> Interest {
    let is_impatient = headers.get(IMPATIENT).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"));
    Interest::lasting(time(headers)).with_patience(if is_impatient { Patience::NONE } else { Patience::default() })
}

/// Parses a request's timeout. A malformed timeout means no limit.
pub fn time(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(TIMEOUT)?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > DIGITS_MAX || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Option<Duration> {
        let mut headers = HeaderMap::new();
        headers.insert(TIMEOUT, text.parse().unwrap());
        time(&headers)
    }

    #[test]
    fn a_timeout_is_a_number_and_a_unit() {
        assert_eq!(of("2H"), Some(Duration::from_secs(7200)));
        assert_eq!(of("3M"), Some(Duration::from_secs(180)));
        assert_eq!(of("99999999S"), Some(Duration::from_secs(99_999_999)));
        assert_eq!(of("5m"), Some(Duration::from_millis(5)));
        assert_eq!(of("6u"), Some(Duration::from_micros(6)));
        assert_eq!(of("7n"), Some(Duration::from_nanos(7)));
        assert_eq!(time(&HeaderMap::new()), None);
    }

    #[test]
    fn a_malformed_timeout_is_no_limit() {
        for text in ["", "5", "m", "-5m", "5.5m", "5 m", "5x", "123456789S", "+5m"] {
            assert_eq!(of(text), None, "{text}");
        }
    }

    #[tokio::test]
    async fn only_a_caller_that_says_so_is_impatient() {
        let patience = async |headers: &HeaderMap| interest(headers).scope(async { Patience::current() }).await;
        let mut headers = HeaderMap::new();
        assert_eq!(patience(&headers).await, Patience::default());
        for (text, expected) in [("true", Patience::NONE), ("True", Patience::NONE), ("false", Patience::default())] {
            headers.insert("ringfence-impatient", text.parse().unwrap());
            assert_eq!(patience(&headers).await, expected, "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_handler_is_cancelled_at_its_deadline() {
        let never = std::future::pending::<Result<(), Status>>();
        let status = within(Some(Duration::from_secs(5)), never, Err).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::DeadlineExceeded);
        assert_eq!(status.metadata().get("grpc-retry-pushback-ms").unwrap(), "-1", "a write may have been done");
        assert!(within(Some(Duration::ZERO), std::future::ready(Ok(())), Err).await.is_ok());
    }
}
