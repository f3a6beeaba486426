//! The machine-readable report: one line of JSON for each seed, and a last line with the totals.

use super::{
    api::Api,
    figures::{Run, Totals},
};

/// Serializes a seed's result, without a line break.
///
/// # Errors
/// None in practice, since JSON can represent every field.
pub fn line(run: &Run) -> serde_json::Result<String> {
    serde_json::to_string(run)
}

/// Serializes the last line, without a line break: `{"totals": …, "api_unused": […]}`. The second
/// field lists the parts of the [`Api`] that no client used. It is empty if the run doesn't track
/// API use.
///
/// # Errors
/// None in practice, as with [`line()`].
pub fn last(totals: &Totals) -> serde_json::Result<String> {
    let used = &totals.figures.used;
    let unused = if used.is_empty() { Vec::new() } else { Api::get().unused(used) };
    serde_json::to_string(&serde_json::json!({ "totals": totals, "api_unused": unused }))
}

/// Parses a seed's line that another process wrote.
///
/// # Errors
/// The line is malformed.
pub fn read(line: &str) -> serde_json::Result<Run> {
    serde_json::from_str(line)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::Value;

    use super::*;
    use crate::report::sample;

    #[test]
    fn a_seeds_result_round_trips_through_one_line() {
        let run = sample::run();
        let text = line(&run).unwrap();
        assert!(!text.contains('\n'));
        assert_eq!(read(&text).unwrap(), run);
    }

    #[test]
    fn a_line_describes_a_failure_in_separate_fields() {
        let value: Value =
            serde_json::from_str(&line(&Run::failed(7, "a panic", Duration::from_secs(2))).unwrap()).unwrap();
        assert_eq!(value["seed"], 7);
        assert_eq!(value["passed"], false);
        assert_eq!(value["broken"][0]["what"], "a panic");
        assert_eq!(value["real_seconds"], 2.0);
    }

    #[test]
    fn the_last_line_has_the_totals() {
        let mut totals = Totals::default();
        totals.add(&sample::run());
        totals.add(&sample::run());
        let value: Value = serde_json::from_str(&last(&totals).unwrap()).unwrap();
        assert_eq!(value["totals"]["seeds"], 2);
        assert_eq!(value["totals"]["figures"]["faults"]["kill"], 2);
    }

    #[test]
    fn the_totals_do_not_parse_as_a_seed() {
        assert!(read(&last(&Totals::default()).unwrap()).is_err());
    }
}
