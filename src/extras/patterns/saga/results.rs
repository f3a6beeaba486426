//! The data of a run in format 2: its input, and the result of each step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use super::input::Data;

/// Maximum size of a run's input and all its results together. Each step rewrites them.
pub(super) const RESULTS_BYTES_MAX: usize = 256 << 10;

/// The input and the results. They are nested in the record's `data`, because workers and commands
/// of all versions preserve that field.
#[derive(Serialize, Deserialize)]
struct Results<'a> {
    #[serde(borrow)]
    input: &'a RawValue,
    #[serde(borrow)]
    results: BTreeMap<String, &'a RawValue>,
}

impl<'a> Results<'a> {
    fn before_any_step(input: &'a RawValue) -> Self {
        Self { input, results: BTreeMap::new() }
    }

    fn of(data: &'a RawValue) -> Self {
        serde_json::from_str(data.get()).unwrap_or_else(|_| Self::before_any_step(data))
    }

    fn encode(&self) -> Data {
        to_raw_value(self).expect("the keys are strings, and the values are JSON")
    }
}

pub(super) fn first(input: &RawValue) -> Data {
    Results::before_any_step(input).encode()
}

pub(super) fn with(data: &RawValue, step: &str, result: &RawValue) -> Data {
    let mut all = Results::of(data);
    all.results.insert(step.to_owned(), result);
    all.encode()
}

pub(super) fn without(data: &RawValue, steps: &[String]) -> Data {
    let mut all = Results::of(data);
    all.results.retain(|step, _| !steps.contains(step));
    all.encode()
}

pub(super) fn input_in(data: &RawValue) -> &RawValue {
    Results::of(data).input
}
