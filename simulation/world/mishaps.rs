//! Faults that damage, swap, restore or roll back a disk, start a second cluster, or make a server
//! apply an entry wrongly.

use std::time::Duration;

use ringfence_core::{Caller, Command, Entry, Op, Put, Request, Txn, access::InForce, levels::LEVEL_INSTANCE};
use ringfence_probes::effects;
use ringfence_raft::{
    MemoryDisk,
    restored::{self, FirstDisk},
};
use ringfence_server::config::Settings;

use super::{Kept, Setup, World, addresses::member, setup::RESTORED};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl World {
    /// Ends a server's process, and sets the configuration for its next start.
    pub fn reconfigure(&self, id: u64, setup: Setup) {
        self.kill(id, Kept::All);
        self.server(id, |server| server.setup = setup);
    }

    /// Empties a server's disk, and sets the configuration for its next start.
    pub fn reset(&self, id: u64, setup: Setup) {
        self.lose_disk(id);
        self.reconfigure(id, setup);
    }

    pub(super) fn is_twin(&self, id: u64) -> bool {
        let setup = self.inner().servers.get(&id).map(|server| server.setup);
        matches!(setup, Some(Setup::HiddenTwin | Setup::Twin { .. }))
    }

    /// Returns true if every server has applied the cluster's instance id.
    #[must_use]
    pub fn all_know_instance(&self) -> bool {
        let servers = self.servers();
        self.recorder().read(|history| {
            let raised = history.entries.iter().find(|(_, entry)| entry.level >= Some(LEVEL_INSTANCE));
            let last = |id| history.applied.iter().rfind(|applied| applied.server == id).map(|applied| applied.index);
            raised.is_some_and(|(index, _)| servers.iter().all(|id| last(*id) > Some(*index)))
        })
    }

    /// Returns true between the two steps of a change of voters.
    pub fn is_between_voters(&self) -> bool {
        self.recorder().read(|history| {
            history.voters.iter().max_by_key(|voters| voters.index).is_some_and(|voters| voters.groups.len() > 1)
        })
    }

    /// Empties a server's disk, and makes the server bootstrap a new cluster that no other machine
    /// can reach. Returns true once that cluster has its instance id, and false if `gives_up`
    /// returns true first.
    pub async fn found_twin(&self, id: u64, gives_up: impl Fn() -> bool) -> bool {
        self.reset(id, Setup::HiddenTwin);
        let mut was_founded = false;
        while !gives_up() && !self.is_retired(id) {
            self.boot(id);
            tokio::time::sleep(POLL_INTERVAL).await;
            let replica = self.inner().servers.get(&id).and_then(|server| server.replica.clone());
            let is_founded = replica.is_some_and(|replica| replica.instance() != 0);
            if is_founded && was_founded {
                return true;
            }
            was_founded = is_founded;
        }
        false
    }

    /// Ends a server's process, and restores a backup onto a new disk, as `ringfenced restore`
    /// does. The new cluster has another name, and these members. It grants no locks for `wait`.
    pub fn restore(&self, id: u64, backup: &[u8], jump: u64, wait: Duration, members: &[u64]) -> Result<(), String> {
        self.recorder().break_assumptions();
        self.reset(id, Setup::Restored { joins: false });
        let (header, saved) = ringfence_codec::backup::read(backup).map_err(|error| error.to_string())?;
        let origin = restored::origin("backup", &header, &saved);
        let mut state = saved.restored_from_backup(jump).map_err(|error| error.to_string())?;
        let raise = Command::RaiseLevel { level: self.newest_level() };
        state.apply(&Entry { requests: vec![raise.into()], ..Entry::default() });
        state.await_unknown_holders(header.holder_ttl_ms, wait.as_millis() as u64);
        drop(effects::take());
        let others: Vec<_> = members.iter().filter(|other| **other != id).map(|other| member(*other)).collect();
        let cluster = Settings::cluster_id_of(RESTORED);
        let contents = FirstDisk { cluster, member: &member(id), others: &others, origin, state: &state };
        contents.write_simulated(&self.disk(id).ok_or("there is no such server")?).map_err(|error| error.to_string())
    }

    /// Cuts a server's power, and returns its disk. The server gets an empty one.
    #[must_use]
    pub fn take_disk(&self, id: u64) -> MemoryDisk {
        let disk = self.disk(id).unwrap_or_default();
        self.lose_disk(id);
        disk
    }

    /// Cuts a server's power, and gives it a disk that [`World::take_disk`] has returned.
    pub fn return_disk(&self, id: u64, taken: &MemoryDisk, setup: Setup) {
        self.reset(id, setup);
        if let Some(disk) = self.disk(id) {
            disk.roll_back_to(taken);
        }
    }

    /// Ends a server's process, and deletes some of the server's files. The server is then allowed
    /// to refuse to start.
    pub fn damage_disk(&self, id: u64, damage: fn(&MemoryDisk)) {
        self.kill(id, Kept::All);
        if let Some(server) = self.inner().servers.get_mut(&id) {
            damage(&server.disk);
            server.damaged = true;
        }
    }

    /// Returns true if a server has refused to start from its damaged disk.
    #[must_use]
    pub fn refuses_disk(&self, id: u64) -> bool {
        self.failure(id).is_some() && self.inner().servers.get(&id).is_some_and(|server| server.damaged)
    }

    /// Records how a server treats the damaged disk from which it has started. If the server waits
    /// for readmission, the disk counts as lost. Otherwise the log is sampled, and the checkers
    /// require the disk to hold all of the server's earlier votes and entries.
    pub(super) fn record_accepted_disk(&self, id: u64) {
        let was_damaged = self.server(id, |server| std::mem::take(&mut server.damaged));
        match was_damaged {
            Some(true) if self.takes_part(id) => self.record_log(id),
            Some(true) => self.recorder().lost_disk(id),
            _ => {}
        }
    }

    /// Ends a server's process, and gives its disk the contents of an earlier copy.
    pub fn roll_back(&self, id: u64, copy: &MemoryDisk) {
        self.recorder().break_assumptions();
        self.kill(id, Kept::All);
        if let Some(disk) = self.disk(id) {
            disk.roll_back_to(copy);
        }
    }

    /// Makes a server's state diverge: along with its next entry, the server writes a key that no
    /// other replica has.
    pub fn misapply(&self, id: u64) {
        self.server(id, |server| server.misapplies = true);
    }

    /// Makes the change that [`World::misapply`] has asked for.
    pub(super) fn misapply_if_due(&self, id: u64) {
        let due = self.server(id, |server| server.replica.clone().filter(|_| std::mem::take(&mut server.misapplies)));
        let Some(replica) = due.flatten() else { return };
        self.recorder().break_assumptions();
        let (index, mut state) = replica.state();
        let rules = state.read(&InForce).unwrap_or_default().rules;
        let by = (rules > 0).then(|| Caller::new("", rules));
        let put = Command::Txn(Txn { then: vec![Op::Put(Put::new("misapplied", "wrong"))], ..Txn::default() });
        state.apply(&Entry { requests: vec![Request { by, ..put.into() }], ..Entry::default() });
        drop(effects::take());
        replica.install(index, state);
    }
}
