//! Registers an instance of a service, and calls the service through a circuit breaker.
//!
//! At first, only the calls made by process 1 fail. In half of the worlds, the calls made by every
//! process fail later on.

use std::time::Duration;

use ringfence_patterns::{Breaker, CallError, Health, Service, Upstream};
use ringfence_probes::hit;

use super::process::Process;
use crate::history::patterns::{NAME, Note};

pub(super) const OPEN_HERE: &str = "breaker opened in one process";
pub(super) const OPEN_FOR_FLEET: &str = "breaker opened for the fleet";

pub(super) async fn run(process: Process) {
    let (client, ttl) = (&process.client, process.ttl());
    let instance = Service::new(client, NAME, format!("process-{}:80", process.id)).ttl(ttl).register();
    let upstream = Upstream::to(client, NAME).breaker(0.5).open_for(Duration::from_secs(2)).ttl(ttl).start();
    let calling = async {
        let mut was_open = false;
        loop {
            instance.set(if process.mishap(100) { Health::Draining } else { Health::Ready });
            process.pause(150).await;
            let is_open = matches!(upstream.repeat(|_| serve(&process)).await, Err(CallError::Open));
            if is_open && !was_open {
                process.note(Note::BreakerOpened);
                hit(if upstream.breaker() == Breaker::OpenForFleet { OPEN_FOR_FLEET } else { OPEN_HERE });
            }
            was_open = is_open;
        }
    };
    if process.live(90_000, calling).await {
        let (is_closed, instances) = (upstream.breaker() == Breaker::Closed, upstream.addresses().len());
        process.note(Note::FinalBreaker { is_closed, instances });
    }
    if !process.mishap(3) {
        futures::future::join(instance.close(), upstream.close()).await;
    }
}

async fn serve(process: &Process) -> Result<(), ()> {
    process.pause(50).await;
    let is_down = process.setting("outage", 2) == 0 && process.now_ms() > 10_000 + process.setting("begin", 20_000);
    if process.calm.stopped() || !(is_down || process.id == 1) {
        return Ok(());
    }
    process.note(Note::CallFailed);
    Err(())
}
