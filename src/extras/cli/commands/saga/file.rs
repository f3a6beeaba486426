//! Reads the files and the JSON that the `saga` subcommands take.

use std::path::Path;

use serde_json::value::RawValue;

use crate::output::failure::Failure;

/// Maximum size of an input file. It is far above any valid definition or data, even in UTF-16.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads a file as text, in any common encoding.
pub fn text(file: &Path) -> Result<String, Failure> {
    let name = file.display().to_string();
    let path = ringfence_input::typed::file(file.as_os_str()).map_err(|why| Failure::usage(format!("{name} {why}")))?;
    let bytes = ringfence_input::read(&path, FILE_BYTES_MAX).map_err(|error| Failure::io(&name, &error))?;
    ringfence_input::text(&bytes).map_err(|why| Failure::usage(format!("{name} {why}")))
}

/// Reads JSON from a file or an argument. Without either, the data is `null`.
pub fn json(file: Option<&Path>, argument: Option<&str>) -> Result<Box<RawValue>, Failure> {
    let text = file.map_or_else(|| Ok(argument.unwrap_or("null").to_owned()), text)?;
    serde_json::from_str(ringfence_input::values::trim(&text)).map_err(|error| {
        Failure::usage(format!("the data is not JSON: {error}"))
            .next(r#"write it like '{"item":"tea"}', with straight quotes, or name a file with --file"#)
    })
}
