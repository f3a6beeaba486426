//! Counts the active faults for each kind of damage. If faults overlap, the damage is repaired only
//! when the last fault ends.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
};

use super::{Fault, links::Link};
use crate::history::{Machine, Server};

/// Damage that a fault does, and that can be repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    /// Messages from the first machine don't reach the second machine.
    Cut(Link),
    Paused(Machine),
    /// A server's messages are delayed.
    SlowSends(Server),
    /// Syncs of a server's disk take longer.
    SlowSyncs(Server),
    /// A server applies committed entries late.
    SlowApplies(Server),
    FailingSyncs(Server),
    FullDisk(Server),
}

/// All damage of a run.
#[derive(Debug, Default)]
pub(super) struct Damages {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    faults: BTreeMap<Damage, u32>,
    /// The active message faults, keyed by their numbers in the schedule.
    messages: BTreeMap<u32, Fault>,
    /// Servers that have been repaired for good, and must keep running despite earlier faults.
    mended: BTreeSet<Server>,
}

impl Damages {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts one more fault that causes this damage. Returns true if no other active fault causes
    /// it.
    pub fn begins(&self, damage: Damage) -> bool {
        let mut inner = self.inner();
        let faults = inner.faults.entry(damage).or_default();
        *faults += 1;
        *faults == 1
    }

    /// Counts one fault fewer for this damage. Returns true if no active fault causes the damage
    /// any more.
    pub fn ends(&self, damage: Damage) -> bool {
        let mut inner = self.inner();
        let Some(faults) = inner.faults.get_mut(&damage) else { return false };
        *faults -= 1;
        *faults == 0 && inner.faults.remove(&damage).is_some()
    }

    /// Starts the message fault with this number, or ends it if `fault` is `None`. Returns all
    /// active message faults.
    pub fn messages(&self, number: u32, fault: Option<&Fault>) -> Vec<Fault> {
        let mut inner = self.inner();
        inner.messages.remove(&number);
        inner.messages.extend(fault.map(|fault| (number, fault.clone())));
        inner.messages.values().cloned().collect()
    }

    /// Returns true if a server may restart after a fault. A server with a broken disk may not.
    /// Once the fault phase is `over`, a server may restart only if it has been repaired, even if
    /// it was still shutting down during the repair.
    pub fn may_boot(&self, server: Server, over: bool) -> bool {
        let inner = self.inner();
        let broken = [Damage::FailingSyncs(server), Damage::FullDisk(server)];
        !broken.iter().any(|damage| inner.faults.contains_key(damage)) && (!over || inner.mended.contains(&server))
    }

    /// Forgets all damage, but keeps the disk damage of servers that aren't in `servers`. Returns
    /// the machines that were paused.
    pub fn mend(&self, servers: &[Server]) -> Vec<Machine> {
        let mut inner = self.inner();
        inner.messages.clear();
        inner.mended.extend(servers);
        let mut paused = Vec::new();
        inner.faults.retain(|damage, _| match damage {
            Damage::Paused(machine) => {
                paused.push(*machine);
                false
            }
            Damage::Cut(_) | Damage::SlowSends(_) => false,
            Damage::SlowSyncs(server)
            | Damage::SlowApplies(server)
            | Damage::FailingSyncs(server)
            | Damage::FullDisk(server) => !servers.contains(server),
        });
        paused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_of_two_faults_ends_when_both_are_over() {
        let damages = Damages::default();
        let full = Damage::FullDisk(2);
        assert_eq!([damages.begins(full), damages.begins(full)], [true, false]);
        assert!(!damages.may_boot(2, false) && damages.may_boot(1, false));
        assert_eq!([damages.ends(full), damages.ends(full), damages.ends(full)], [false, true, false]);
        assert!(damages.may_boot(2, false));
    }

    #[test]
    fn once_faults_are_over_a_server_starts_only_if_it_was_mended() {
        let damages = Damages::default();
        let client = Machine::Client(7);
        for damage in [Damage::Paused(client), Damage::FailingSyncs(1), Damage::FailingSyncs(2)] {
            damages.begins(damage);
        }
        assert_eq!(damages.mend(&[1]), [client]);
        assert!(damages.may_boot(1, true) && !damages.may_boot(2, true) && !damages.may_boot(3, true));
        assert!(damages.begins(Damage::Paused(client)), "it goes on, and can be stopped again");
    }
}
