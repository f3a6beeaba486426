//! No request ends a member. Each parser gets requests that are too deep, and too wide, from
//! several callers at once, on a member that is capped at 512 MiB.

mod json;
mod protobuf;
mod redis;
mod zookeeper;

use std::fs;

use futures::future::join_all;
use ringfence_harness::{TestCluster, lacks_linux};
use serde_json::json;
use tempfile::NamedTempFile;

const CALLERS: usize = 8;
const CAP_BYTES: usize = 512 << 20;

/// A member with all protocols, whose memory the kernel caps.
struct Capped {
    cluster: TestCluster,
    _jwt_keys: NamedTempFile,
}

impl Capped {
    /// Starts the member. Unlike a control group, the limit on a process's data needs no root.
    async fn start() -> Option<Self> {
        if lacks_linux("a limit on a process's memory") {
            return None;
        }
        let script = format!("ulimit -d {} && exec \"$@\"", CAP_BYTES >> 10);
        let wrapper = ["sh", "-c", &script, "sh"].map(str::to_owned).to_vec();
        let builder = TestCluster::steady(1).redis().zookeeper().setting("zookeeper_request_bytes_max", 4 << 20);
        // The limit also counts memory that the allocator has only reserved.
        let builder = builder.environment("MIMALLOC_ARENA_RESERVE", "32MiB");
        let jwt_keys = NamedTempFile::new().unwrap();
        let key = json!({ "kty": "OKP", "crv": "Ed25519", "x": "A".repeat(43) });
        fs::write(&jwt_keys, json!({ "keys": [key] }).to_string()).unwrap();
        let builder = builder.setting("jwt_keys", crate::common::path(jwt_keys.path()));
        let builder = builder.setting("jwt_issuer", "tests").setting("jwt_audience", "tests");
        Some(Self { cluster: TestCluster::of(builder.through(1, wrapper)).await, _jwt_keys: jwt_keys })
    }

    /// Checks that the member still serves, and has never come near its cap.
    async fn is_unharmed(&self) {
        self.cluster.raw(1).put("still", "serving").await.unwrap();
        let status = fs::read_to_string(format!("/proc/{}/status", self.cluster.pid(1))).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        let peak_bytes = peak.trim_end_matches("kB").trim().parse::<usize>().unwrap() << 10;
        println!("the member has taken {} MiB at most", peak_bytes >> 20);
        assert!(peak_bytes < CAP_BYTES / 4 * 3, "the member has taken {peak_bytes} bytes");
    }
}

/// Runs one caller's part several times at once.
async fn together(caller: impl AsyncFn()) {
    join_all((0..CALLERS).map(|_| caller())).await;
}
