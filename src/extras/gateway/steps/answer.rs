//! Interprets a service's response as the outcome of a step.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, DATE, HeaderMap, HeaderName, LOCATION, RETRY_AFTER};
use http::{Response, StatusCode};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Body;
use serde_json::value::to_raw_value;

use super::definition::{Call, Format};
use super::secrets::Secrets;
use super::template::Data;

/// Maximum size of a step's result.
const BODY_BYTES_MAX: usize = 64 << 10;
/// Maximum number of characters to quote from an error's body, because the run's record has little
/// space.
const QUOTED_MAX: usize = 100;

/// Why a call did not complete its step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Setback {
    /// The service sent the header `Ringfence-Refused`, or a status that the step lists as a
    /// refusal.
    Refused(String),
    /// The call failed in any other way, and will be retried.
    Failed(String),
}

#[derive(Debug)]
pub(super) enum Progress {
    /// The step is done. Holds the step's result, if the response has one.
    Done(Option<Data>),
    /// The service is still working on the step. Holds the `Location` to poll, if the service sent
    /// one.
    Pending(Option<String>),
}

/// Classifies a response. Failure messages begin with the verb, as in "answered 500", so that the
/// caller can prepend the service's name.
pub(super) async fn read<B>(
    response: Response<B>,
    call: &Call,
    is_undo: bool,
    is_poll: bool,
    secrets: &Secrets,
) -> Result<Progress, Setback>
where
    B: Body<Error: std::error::Error + Send + Sync + 'static>,
{
    let (head, body) = response.into_parts();
    if let Some(why) = head.headers.get("ringfence-refused") {
        let why = if why.is_empty() {
            "no reason given".to_owned()
        } else {
            secrets.hide(&String::from_utf8_lossy(why.as_bytes()))
        };
        return Err(if is_undo { Setback::Failed(format!("refused the undo: {why}")) } else { Setback::Refused(why) });
    }
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await.map(|body| body.to_bytes());
    let (status, location) =
        (head.status, head.headers.get(LOCATION).map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned()));
    // The step's `done` statuses don't apply to polls: a poll's 404 means that the job is unknown,
    // not that the job is done.
    let is_listed = call.done.contains(&status.as_u16()) && !is_poll;
    if call.refused.contains(&status.as_u16()) {
        return Err(Setback::Refused(format!("the service {}", failure(status, &body.unwrap_or_default(), secrets))));
    }
    let is_accepted = status == StatusCode::ACCEPTED && call.format == Format::Two && !is_listed;
    if is_accepted || (is_poll && status.is_redirection() && location.is_some()) {
        return Ok(Progress::Pending(location));
    }
    if !status.is_success() && !is_listed {
        return Err(Setback::Failed(failure(status, &body.unwrap_or_default(), secrets)));
    }
    let hint = if call.format == Format::Two { "; to ignore the body, set `keep_result = false`" } else { "" };
    match body {
        _ if !call.keeps_result => Ok(None),
        // In format 1, an error's body must not replace the run's data.
        _ if !status.is_success() && call.format == Format::One => Ok(None),
        Ok(body) => data(&head.headers, &body, call.format).map_err(|why| format!("{why}{hint}")),
        Err(error) if error.is::<LengthLimitError>() => Err(format!("answered with more than 64 KiB{hint}")),
        Err(error) => Err(format!("broke off its answer: {error}")),
    }
    .map(Progress::Done)
    .map_err(Setback::Failed)
}

/// The pause that `Retry-After` asks for, in seconds or as a date.
pub(super) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name: HeaderName| headers.get(name)?.to_str().ok().map(str::trim);
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    match text(RETRY_AFTER)?.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        // Subtract the response's own `Date`, because the service's clock may differ from this
        // machine's.
        Err(_) => date(RETRY_AFTER)?.duration_since(date(DATE).unwrap_or_else(SystemTime::now)).ok(),
    }
}

fn failure(status: StatusCode, body: &Bytes, secrets: &Secrets) -> String {
    let text =
        secrets.hide(std::str::from_utf8(body).unwrap_or_default()).split_whitespace().collect::<Vec<_>>().join(" ");
    if status.is_redirection() {
        format!("answered {status}, and redirects are not followed")
    } else if text.is_empty() || text.starts_with('<') {
        format!("answered {status}")
    } else {
        format!("answered {status}: {}", text.chars().take(QUOTED_MAX).collect::<String>())
    }
}

/// Extracts the step's result from a body. Frameworks send `null` or `OK` for a handler that
/// returns nothing, so in format 1 those two bodies don't replace the run's data. In format 2, text
/// becomes a JSON string.
fn data(headers: &HeaderMap, body: &Bytes, format: Format) -> Result<Option<Data>, String> {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let body = str::from_utf8(body).map_or(&body[..], |text| ringfence_input::values::trim(text).as_bytes());
    let is_meant_as_json = kind.to_ascii_lowercase().contains("json") || body.starts_with(b"{");
    match serde_json::from_slice(body) {
        Ok(data) => Ok(data),
        Err(_) if body.is_empty() => Ok(None),
        Err(error) if is_meant_as_json => Err(format!("answered with invalid JSON: {error}")),
        Err(_) => Ok(str::from_utf8(body).ok().filter(|_| format == Format::Two).and_then(|it| to_raw_value(it).ok())),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use http::HeaderValue;
    use http_body_util::Full;

    use super::*;
    use crate::steps::Definition;

    const JSON: (&str, &[u8]) = ("content-type", b"application/json");
    const TEXT: (&str, &[u8]) = ("content-type", b"text/plain");
    const JOB: (&str, &[u8]) = ("location", b"/job");

    /// Describes what the worker does with this response. `kind` is the request's type: `step`,
    /// `undo` or `poll`.
    fn meaning(format: u32, kind: &str, status: u16, header: (&str, &[u8]), body: &str) -> String {
        let step = "name = 'b', run = 'a:/b', undo = 'a:/c', refused = 402, done = 409, undo_done = 404";
        let file =
            Definition::parse(&format!("format = {format}\nname = 'a'\nversion = 1\nstep = [{{ {step} }}]"), |_| None);
        let call = file.unwrap().calls().nth(usize::from(kind == "undo")).unwrap().clone();
        let body = Full::new(Bytes::from(body.to_owned()));
        let response = Response::builder().status(status).header(header.0, header.1).body(body).unwrap();
        match read(response, &call, kind == "undo", kind == "poll", &Secrets::default()).now_or_never().unwrap() {
            Ok(Progress::Done(data)) => format!("done: {}", data.as_ref().map_or("nothing", |data| data.get())),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn only_json_replaces_the_data_in_format_1() {
        assert_eq!(meaning(1, "step", 201, TEXT, "\u{feff}{\"a\":1.10}\r\n"), "done: {\"a\":1.10}");
        let answers = [(200, JSON, ""), (200, JSON, "null"), (200, TEXT, "OK"), (202, JOB, ""), (409, JSON, "{}")];
        for (status, header, body) in answers {
            assert_eq!(meaning(1, "step", status, header, body), "done: nothing", "{body}");
        }
        assert_eq!(meaning(1, "undo", 200, JSON, "{"), "done: nothing");
    }

    #[test]
    fn format_2_waits_for_accepted_work_and_keeps_text() {
        for (kind, status) in [("step", 202), ("undo", 202), ("poll", 202), ("poll", 303)] {
            assert_eq!(meaning(2, kind, status, JOB, "{}"), "Ok(Pending(Some(\"/job\")))");
        }
        assert_eq!(meaning(2, "poll", 200, TEXT, "ch_17\n"), "done: \"ch_17\"");
        assert_eq!(meaning(2, "undo", 404, TEXT, "gone"), "done: nothing");
    }

    #[test]
    fn only_the_header_and_listed_statuses_refuse() {
        let (refusal, large) = (("Ringfence-Refused", "zu spät".as_bytes()), "1".repeat(BODY_BYTES_MAX + 1));
        for format in [1, 2] {
            assert_eq!(meaning(format, "step", 200, refusal, ""), "Err(Refused(\"zu spät\"))");
            assert!(meaning(format, "step", 402, TEXT, "declined").starts_with("Err(Refused("));
            for (result, cause) in [
                (meaning(format, "undo", 409, refusal, ""), "refused the undo"),
                (meaning(format, "undo", 402, TEXT, ""), "402"),
                (meaning(format, "poll", 409, TEXT, ""), "409"),
                (meaning(format, "step", 404, TEXT, &large), "404 Not Found"),
                (meaning(format, "step", 422, TEXT, "no\nprice"), ": no price"),
                (meaning(format, "step", 307, JOB, ""), "redirects"),
                (meaning(format, "step", 200, TEXT, "{'a': 1}"), "invalid JSON"),
                (meaning(format, "step", 200, JSON, &large), "64 KiB"),
            ] {
                assert!(result.starts_with("Err(Failed(") && result.contains(cause), "{cause}: {result}");
            }
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_by_the_services_clock() {
        let pause = |text| {
            let headers = [(RETRY_AFTER, text), (DATE, "Sun, 06 Nov 1994 08:49:37 GMT")];
            retry_after(&headers.into_iter().map(|(name, text)| (name, HeaderValue::from_static(text))).collect())
        };
        assert_eq!([pause("120"), pause("Sun, 06 Nov 1994 08:51:37 GMT")], [Some(Duration::from_secs(120)); 2]);
        assert_eq!([pause("-1"), pause("soon"), pause("NaN"), pause("Sun, 06 Nov 1994 08:00:00 GMT")], [None; 4]);
    }
}
