//! The fields of saga records that the signal route and the overview read. The records are ordinary
//! keys, which `docs/patterns/sagas.md` describes.

use serde::Deserialize;
use xxhash_rust::xxh3::xxh3_64;

/// The separator that follows a saga's name in the keys of its records.
pub const MARK: &str = "~saga/";
const SHARES: u64 = 64;

/// The record of an open run.
#[derive(Deserialize)]
pub struct Run {
    pub version: u32,
    pub steps: Vec<String>,
    pub at: usize,
    pub state: String,
    pub stuck: Option<String>,
    pub error: Option<String>,
    #[serde(default)]
    pub signals: Vec<String>,
    pub wait: Option<Wait>,
}

#[derive(Deserialize)]
pub struct Wait {
    pub until_ms: Option<u64>,
}

pub fn run_key(saga: &str, id: &str) -> String {
    format!("{saga}{MARK}run/{:02}/{id}", xxh3_64(id.as_bytes()) % SHARES)
}

pub fn signal_key(saga: &str, id: &str, step: &str) -> String {
    format!("{saga}{MARK}signal/{id}/{step}")
}
