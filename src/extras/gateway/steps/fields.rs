//! Parses individual fields of a saga's file. Errors from here give only the cause; the `file`
//! module adds the line number.

use std::time::Duration;

use bytesize::ByteSize;
use http::{HeaderName, HeaderValue, Method};
use ringfence_input::{typed, values};
use toml::Value;

use super::template::Variables;

/// Maximum for a step's `within`. No HTTP request should stay open longer, so a higher value
/// probably has the wrong unit.
const WITHIN_MAX: Duration = Duration::from_secs(24 * 3600);
/// Headers that only the worker may set. Headers that begin with `Ringfence-` are reserved too.
const RESERVED: [&str; 4] = ["content-length", "idempotency-key", "traceparent", "transfer-encoding"];

/// Returns a string's trimmed text, or any other value in TOML syntax.
pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), |text| text.trim().to_owned())
}

pub(super) fn duration(value: &Value) -> Result<Duration, String> {
    values::positive_duration(&text(value))
}

pub(super) fn within(value: &Value) -> Result<Duration, String> {
    Some(duration(value)?).filter(|within| *within <= WITHIN_MAX).ok_or_else(|| "the limit is one day".to_owned())
}

pub(super) fn bytes(value: &Value) -> Result<u64, String> {
    const FORMS: &str = "write a whole number of bytes above 0, or a size such as \"500kB\", \"64MiB\" or \"2GB\"";
    // `ByteSize` would read "1.000" as one byte, and an overflow as `u64::MAX`.
    let size = Some(text(value)).filter(|text| !text.contains('.')).and_then(|text| text.parse::<ByteSize>().ok());
    size.map(|size| size.as_u64()).filter(|bytes| (1..u64::MAX).contains(bytes)).ok_or_else(|| FORMS.to_owned())
}

pub(super) fn method(value: &Value) -> Result<Method, String> {
    let known = [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];
    let found = known.into_iter().find(|method| method.as_str().eq_ignore_ascii_case(&text(value)));
    found.ok_or_else(|| "write GET, POST, PUT, PATCH or DELETE".to_owned())
}

/// Reads one status, or a list of them.
pub(super) fn statuses(value: &Value) -> Result<Vec<u16>, String> {
    let status = |value: &Value| {
        let status = text(value).parse().ok().filter(|status| (200..600).contains(status));
        status.ok_or_else(|| format!("{value} is not a status from 200 to 599; write a list like [402, 409]"))
    };
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().map(status).collect()
}

/// Expands environment variables as a shell would.
pub(super) fn expand(text: &str, variable: Variables<'_>) -> Result<String, String> {
    // Strip the quotes and newlines that environment files leave around values.
    let bare = |name: &str| variable(name).map(|value| values::bare(&value).to_owned());
    typed::value(text, bare).map_err(|why| format!("it {why}"))
}

pub(super) fn header(name: &str, value: &str, variable: Variables<'_>) -> Result<(HeaderName, HeaderValue), String> {
    let name = HeaderName::try_from(name.trim()).map_err(|_| "a header's name has only letters, digits and dashes")?;
    if RESERVED.contains(&name.as_str()) || name.as_str().starts_with("ringfence-") {
        return Err("the worker sets it".to_owned());
    }
    let mut value = HeaderValue::try_from(expand(value, variable)?).map_err(|_| "it contains a control character")?;
    value.set_sensitive(true);
    Ok((name, value))
}
