//! Makes calls under a rate limit that the whole fleet shares, timed so that the limit is hardest
//! to enforce.
//!
//! The rate is divided into shares that move between processes. First, one process calls until it
//! has collected the shares, and then idles until its token bucket is full. Next, a second process
//! takes shares from the first, and idles too. Finally, all processes call at once.

use std::time::Duration;

use ringfence_patterns::Upstream;

use super::process::Process;
use crate::history::patterns::{NAME, Note};

pub(super) const REFUSED: &str = "call was refused by the rate limit";

const ROUND_MS: u64 = 8000;

pub(super) async fn run(process: Process) {
    let per_second = [10, 20, 30, 100][process.setting("rate", 4) as usize];
    let upstream = Upstream::to(&process.client, NAME).at(["service:80"]).per_second(per_second);
    let upstream = upstream.wait(Duration::from_millis(100)).ttl(process.ttl()).start();
    let mut passed = 0;
    let calling = async {
        loop {
            while is_busy(&process) {
                let call = |_| {
                    process.note(Note::Passed { per_second });
                    std::future::ready(Ok::<(), ()>(()))
                };
                if upstream.call(call).await.is_err() {
                    ringfence_probes::hit(REFUSED);
                    break;
                }
                passed += u64::from(process.calm.stopped());
                process.pause(1).await;
            }
            process.pause(40).await;
        }
    };
    if process.live(90_000, calling).await {
        process.note(Note::FinalRate { passed });
    }
    if !process.mishap(3) {
        upstream.close().await;
    }
}

fn is_busy(process: &Process) -> bool {
    let now = process.now_ms();
    let turn = (now / ROUND_MS + u64::from(process.machine)) % u64::from(process.world.plan().clients);
    process.calm.stopped() || matches!((turn, now % ROUND_MS), (0, 0..3000) | (1, 4200..6000) | (_, 7500..))
}
