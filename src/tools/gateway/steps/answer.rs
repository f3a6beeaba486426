//! The meaning of a service's answer.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap};
use http::{Response, StatusCode};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Body;

use super::Data;

/// The limit of a run's data.
const BODY_BYTES_MAX: usize = 64 << 10;
/// So many characters of an error's body are quoted. The run's record has little room.
const QUOTED_MAX: usize = 100;

/// Why a call did not complete its step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Setback {
    /// The service sent `Ringfence-Refused` with this reason.
    Refused(String),
    /// The call failed in any other way, and will be retried.
    Failed(String),
}

/// Returns the run's new data, if the answer has any. Failures complete a sentence whose subject
/// is the service.
pub(super) async fn read<B>(response: Response<B>, is_undo: bool) -> Result<Option<Data>, Setback>
where
    B: Body<Error: std::error::Error + Send + Sync + 'static>,
{
    let (head, body) = response.into_parts();
    if let Some(why) = head.headers.get("ringfence-refused") {
        let why = if why.is_empty() { "no reason given".to_owned() } else { header_text(why.as_bytes()) };
        return Err(if is_undo { Setback::Failed(format!("refused the undo: {why}")) } else { Setback::Refused(why) });
    }
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await.map(|body| body.to_bytes());
    if !head.status.is_success() {
        return Err(Setback::Failed(failure(head.status, &body.unwrap_or_default())));
    }
    match body {
        _ if is_undo => Ok(None),
        Ok(body) => data(&head.headers, &body),
        Err(error) if error.is::<LengthLimitError>() => Err("answered with more than 64 KiB".to_owned()),
        Err(error) => Err(format!("broke off its answer: {error}")),
    }
    .map_err(Setback::Failed)
}

/// Python, Node and Java send headers in Latin-1; Go and Rust send UTF-8.
fn header_text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| bytes.iter().copied().map(char::from).collect())
}

fn failure(status: StatusCode, body: &Bytes) -> String {
    let text = std::str::from_utf8(body).unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
    if status.is_redirection() {
        format!("answered {status}, and redirects are not followed")
    } else if text.is_empty() || text.starts_with('<') {
        format!("answered {status}")
    } else {
        format!("answered {status}: {}", text.chars().take(QUOTED_MAX).collect::<String>())
    }
}

/// Frameworks send `null` or `OK` for a handler that returns nothing. Neither replaces the data.
fn data(headers: &HeaderMap, body: &Bytes) -> Result<Option<Data>, String> {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii();
    let is_meant_as_json = kind.to_ascii_lowercase().contains("json") || body.starts_with(b"{");
    match serde_json::from_slice(body) {
        Err(error) if is_meant_as_json && !body.is_empty() => Err(format!("answered with invalid JSON: {error}")),
        parsed => Ok(parsed.unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use http_body_util::Full;

    use super::*;

    const JSON: (&str, &[u8]) = ("content-type", b"application/json");
    const TEXT: (&str, &[u8]) = ("content-type", b"text/plain");

    fn meaning(status: u16, header: (&str, &[u8]), body: &str, is_undo: bool) -> Result<Option<String>, Setback> {
        let body = Full::new(Bytes::from(body.to_owned()));
        let response = Response::builder().status(status).header(header.0, header.1).body(body).unwrap();
        Ok(read(response, is_undo).now_or_never().unwrap()?.map(|data| data.get().to_owned()))
    }

    #[test]
    fn only_json_replaces_the_data() {
        assert_eq!(meaning(201, TEXT, "\u{feff}{\"a\":1.10}\r\n", false), Ok(Some("{\"a\":1.10}".to_owned())));
        for (header, body) in [(JSON, ""), (JSON, "null"), (TEXT, "OK")] {
            assert_eq!(meaning(200, header, body, false), Ok(None), "{body}");
        }
        assert_eq!(meaning(200, JSON, "{", true), Ok(None));
    }

    #[test]
    fn only_the_header_refuses() {
        let refusal = ("Ringfence-Refused", &b"zu sp\xe4t"[..]);
        assert_eq!(meaning(200, refusal, "", false), Err(Setback::Refused("zu spät".to_owned())));
        let large = "1".repeat(BODY_BYTES_MAX + 1);
        for (result, cause) in [
            (meaning(409, refusal, "", true), "refused the undo"),
            (meaning(404, TEXT, &large, false), "404 Not Found"),
            (meaning(422, TEXT, "no\nprice", false), ": no price"),
            (meaning(307, TEXT, "", false), "redirects"),
            (meaning(200, TEXT, "{'a': 1}", false), "invalid JSON"),
            (meaning(200, JSON, &large, false), "64 KiB"),
        ] {
            assert!(matches!(&result, Err(Setback::Failed(why)) if why.contains(cause)), "{cause}: {result:?}");
        }
    }
}
