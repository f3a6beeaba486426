//! Works on shares without checking the lease, and relies on the pattern to cancel the work when
//! the lease ends.

use ringfence_patterns::{Shards, Share};

use super::process::Process;
use crate::history::patterns::{NAME, Note};

pub(super) const HANDED_OVER: &str = "share was handed over";

pub(super) async fn run(process: Process) {
    let (count, inner) = (2 + process.setting("shares", 15) as u32, process.clone());
    let worker =
        Shards::of(&process.client, NAME, count).ttl(process.ttl()).run(move |share| work(inner.clone(), share));
    if process.live(60_000, async {}).await {
        process.note(Note::FinalShares { count, shares: worker.shares() });
    }
    if !process.mishap(3) {
        worker.stop().await;
    }
}

async fn work(process: Process, share: Share) {
    while !process.mishap(200) {
        process.note(Note::Working { lock: share.lock().to_owned(), token: share.token() });
        if share.is_leaving() {
            return ringfence_probes::hit(HANDED_OVER);
        }
        process.pause(800).await;
    }
}
