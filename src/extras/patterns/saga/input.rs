//! Parses the JSON that people and other programs store: a run's input, or an operator's request.

use serde::Deserialize;
use serde_json::value::RawValue;

/// Maximum size of a run's data. Each step rewrites the data, and every member keeps it in memory.
pub(super) const DATA_BYTES_MAX: usize = 64 << 10;

/// A run's data. It is kept as JSON text, so that numbers and the order of fields are preserved
/// exactly.
pub(super) type Data = Box<RawValue>;

/// Parses JSON in any encoding that an editor or a shell may produce. Empty input means `null`.
pub(super) fn parse(bytes: &[u8]) -> Result<Data, String> {
    let text = ringfence_input::text(bytes).map_err(|why| format!("the input is not text: {why}"))?;
    let text = text.trim();
    if text.is_empty() {
        return Ok(Data::default());
    }
    let data = serde_json::from_str(text).map(compact).map_err(|why| match ringfence_input::pasted(text) {
        Some(hint) => format!("the input is not JSON: {why}; {hint}"),
        None => format!("the input is not JSON: {why}"),
    })?;
    check_size(data.get())?;
    Ok(data)
}

/// Removes whitespace outside strings, so that a record is one line and indentation uses none of
/// the record's reserved space.
pub(super) fn compact(data: Data) -> Data {
    let (mut text, mut in_string, mut is_escaped) = (data.get().to_owned(), false, false);
    text.retain(|letter| {
        in_string ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        in_string || !letter.is_ascii_whitespace()
    });
    if text.len() == data.get().len() { data } else { RawValue::from_string(text).unwrap_or(data) }
}

pub(super) fn check_size(json: &str) -> Result<(), String> {
    match json.len() {
        ..=DATA_BYTES_MAX => Ok(()),
        bytes => Err(format!("the data has {bytes} bytes, and the limit is {DATA_BYTES_MAX}")),
    }
}

/// Returns the input's field `traceparent`, which links the run to the trace of the request that
/// started the run.
pub(super) fn traceparent_in(data: &RawValue) -> Option<String> {
    #[derive(Deserialize)]
    struct Traced {
        traceparent: String,
    }
    serde_json::from_str::<Traced>(data.get()).ok().map(|traced| traced.traceparent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsing_removes_only_whitespace() {
        let saved = ["\u{feff}{", r#"  "z \" \\" : [ 123456789012345678901234567890, 1.50 ],"#, r#"  "a": " ""#, "}"];
        let data = parse(saved.join("\r\n").as_bytes()).unwrap();
        assert_eq!(data.get(), r#"{"z \" \\":[123456789012345678901234567890,1.50],"a":" "}"#);
        assert_eq!(parse(b" \n").unwrap().get(), "null");
        assert!(parse(b"1 2").is_err());
    }
}
