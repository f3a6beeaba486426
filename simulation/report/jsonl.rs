//! The machine-readable report: one line of JSON for each seed, and a last line with the totals.

use super::{
    api::Api,
    figures::{Run, Totals},
};

/// Serializes a seed's result, without a line break.
pub fn line(run: &Run) -> serde_json::Result<String> {
    serde_json::to_string(run)
}

/// Serializes the last line, without a line break: `{"totals": …, "api_unused": […]}`. The second
/// field lists the parts of the [`Api`] that no client used. It is empty if the run doesn't track
/// API use.
pub fn last(totals: &Totals) -> serde_json::Result<String> {
    let used = &totals.figures.used;
    let unused = if used.is_empty() { Vec::new() } else { Api::get().unused(used) };
    serde_json::to_string(&serde_json::json!({ "totals": totals, "api_unused": unused }))
}

#[cfg(test)]
mod tests {

    use serde_json::Value;

    use super::*;
    use crate::report::sample;

    #[test]
    fn a_seeds_result_round_trips_through_one_line() {
        let text = line(&sample::run()).unwrap();
        assert!(!text.contains('\n'));
        assert_eq!(serde_json::from_str::<Run>(&text).unwrap(), sample::run());
    }

    #[test]
    fn a_line_describes_a_failure_in_separate_fields() {
        let value: Value = serde_json::from_str(&line(&sample::run()).unwrap()).unwrap();
        assert_eq!(value["seed"], 42);
        assert_eq!(value["passed"], false);
        assert_eq!(value["broken"][0]["what"], "1 and 2 own `l` <both>");
        assert_eq!(value["real_seconds"], 1.5);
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
}
