//! The fuzz targets, one for each parser of external input. `scripts/fuzz` runs the targets, and
//! the tests below replay their corpora.

use std::path::Path;

pub use ringfence_codec::fuzzing::{backups, log_entries};
pub use ringfence_etcd::fuzzing::{etcd_json, etcd_requests};
pub use ringfence_grpc::fuzzing::{client_requests, links};
pub use ringfence_http::fuzzing::http_requests;
pub use ringfence_raft::fuzzing::{log_records, peer_messages, snapshots};
pub use ringfence_redis::fuzzing::{redis_requests, redis_scripts};
pub use ringfence_zookeeper::fuzzing::zookeeper_requests;

use crate::config::{Settings, Values};

/// A fuzz target with its name.
pub type Target = (&'static str, fn(&[u8]));

/// All fuzz targets.
pub const ALL: &[Target] = &[
    ("client_requests", client_requests),
    ("configuration", configuration),
    ("etcd_json", etcd_json),
    ("etcd_requests", etcd_requests),
    ("http_requests", http_requests),
    ("links", links),
    ("log_entries", log_entries),
    ("log_records", log_records),
    ("peer_messages", peer_messages),
    ("redis_requests", redis_requests),
    ("redis_scripts", redis_scripts),
    ("snapshots", snapshots),
    ("backups", backups),
    ("zookeeper_requests", zookeeper_requests),
];

/// Parses the bytes as a configuration file.
pub fn configuration(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let mut values = Values::default();
    if values.add_file(Path::new("ringfence.toml"), text).is_ok() {
        let _ = Settings::from_values(&values);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Replays the fuzzers' seed inputs, and the failing inputs that the fuzzers have found.
    #[test]
    fn no_corpus_input_causes_a_panic() {
        let corpora = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/fuzz/corpus"));
        for (name, target) in ALL {
            let files = fs::read_dir(corpora.join(name)).unwrap_or_else(|error| panic!("corpus of {name}: {error}"));
            let mut tried = 0;
            for file in files {
                target(&fs::read(file.unwrap().path()).unwrap());
                tried += 1;
            }
            assert!(tried > 0, "{name} has a corpus");
        }
    }

    #[test]
    fn zookeeper_requests_survive_damage_at_every_byte() {
        damage_every_byte("zookeeper_requests", zookeeper_requests);
    }

    #[test]
    fn etcd_requests_survive_damage_at_every_byte() {
        damage_every_byte("etcd_requests", etcd_requests);
        damage_every_byte("etcd_json", etcd_json);
    }

    #[test]
    fn redis_requests_and_scripts_survive_damage_at_every_byte() {
        damage_every_byte("redis_requests", redis_requests);
        damage_every_byte("redis_scripts", redis_scripts);
    }

    fn damage_every_byte(name: &str, target: fn(&[u8])) {
        let corpora = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/fuzz/corpus"));
        for file in fs::read_dir(corpora.join(name)).unwrap() {
            let sample = fs::read(file.unwrap().path()).unwrap();
            for (place, bits) in (0..sample.len()).flat_map(|place| [(place, 1), (place, 0xff)]) {
                let mut damaged = sample.clone();
                damaged[place] ^= bits;
                target(&damaged);
            }
        }
    }

    #[test]
    fn each_corpus_belongs_to_a_fuzz_target() {
        let corpora = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/fuzz/corpus"));
        for directory in fs::read_dir(corpora).unwrap() {
            let name = directory.unwrap().file_name().into_string().unwrap();
            // The gateway's own tests replay these two corpora.
            let is_gateways = ["gateway_paths", "gateway_routes"].contains(&name.as_str());
            assert!(is_gateways || ALL.iter().any(|(target, _)| *target == name), "nothing takes {name}");
        }
    }
}
