//! Records each server's readiness and alarms.

use std::time::Duration;

use futures::FutureExt as _;
use ringfence_consensus::{AlarmKind, Consensus as _, Membership as _};
use ringfence_probes::{hit, marks};
use ringfence_server::server::Server;

use super::World;
use crate::history::{Health, SAMPLE_INTERVAL};

impl World {
    /// Records a server's readiness and alarms for as long as the server runs.
    pub(super) async fn watch_health(&self, id: u64, server: &Server, is_foreign: bool) {
        loop {
            self.follow_repair(id, server.node());
            let status = server.node().status();
            if status.alarms.iter().any(|alarm| alarm.kind == AlarmKind::OtherInstance) {
                hit(marks::OTHER_INSTANCE);
            }
            if !is_foreign {
                self.record_replication(server.node(), &status);
            }
            let is_asked_to_stop = self.server(id, |server| server.stop.is_none()) == Some(true);
            self.recorder().health(Health {
                server: id,
                is_ready: !is_foreign && !is_asked_to_stop && server.ready().now_or_never().is_some(),
                alarms: status.alarms.into_iter().map(|alarm| (alarm.kind.name(), alarm.message)).collect(),
                follows_foreign: server.node().leadership().leader.filter(|leader| *leader != id && self.is_twin(id)),
                ..Health::default()
            });
            tokio::time::sleep(Duration::from_nanos(SAMPLE_INTERVAL)).await;
        }
    }

    /// Records that a server is down or paused.
    pub(super) fn record_unready(&self, id: u64) {
        self.recorder().health(Health { server: id, ..Health::default() });
    }

    /// Returns true if the server was ready at its latest report.
    #[must_use]
    pub fn is_ready(&self, id: u64) -> bool {
        self.latest(id, |health| health.is_ready)
    }

    /// Returns true if the server is running, and its latest report included an alarm of this kind.
    #[must_use]
    pub fn has_alarm(&self, id: u64, kind: AlarmKind) -> bool {
        self.latest(id, |health| health.alarms.iter().any(|(name, _)| *name == kind.name()))
    }

    fn latest(&self, id: u64, is_so: impl FnOnce(&Health) -> bool) -> bool {
        self.recorder().read(|history| history.health.iter().rfind(|health| health.server == id).is_some_and(is_so))
    }
}
