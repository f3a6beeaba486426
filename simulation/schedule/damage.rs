//! What is broken now, and by how many faults: what two of them broke is mended when both are over.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
};

use super::{Fault, links::Link};
use crate::history::{Machine, Server};

/// Something that faults break, and that can be mended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    /// Nothing gets from the one machine to the other.
    Cut(Link),
    /// A machine stands still.
    Paused(Machine),
    /// What a server sends takes longer.
    SlowSends(Server),
    /// Syncs of a server's disk take longer.
    SlowSyncs(Server),
    /// A server applies late what is committed.
    SlowApplies(Server),
    /// Syncs of a server's disk fail.
    FailingSyncs(Server),
    /// A server's disk is full.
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
    /// Faults of messages, by their numbers.
    messages: BTreeMap<u32, Fault>,
    /// Servers that are to run from now on, whatever was done to them before.
    mended: BTreeSet<Server>,
}

impl Damages {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// One more fault does this damage; true if it is the first.
    pub fn begins(&self, damage: Damage) -> bool {
        let mut inner = self.inner();
        let faults = inner.faults.entry(damage).or_default();
        *faults += 1;
        *faults == 1
    }

    /// One fault less does it; true if it was the last.
    pub fn ends(&self, damage: Damage) -> bool {
        let mut inner = self.inner();
        let Some(faults) = inner.faults.get_mut(&damage) else { return false };
        *faults -= 1;
        let last = *faults == 0;
        if last {
            inner.faults.remove(&damage);
        }
        last
    }

    /// Messages suffer this fault from now on, or (`None`) no longer. Gives all that they suffer.
    pub fn messages(&self, number: u32, fault: Option<&Fault>) -> Vec<Fault> {
        let mut inner = self.inner();
        match fault {
            Some(fault) => drop(inner.messages.insert(number, fault.clone())),
            None => drop(inner.messages.remove(&number)),
        }
        inner.messages.values().cloned().collect()
    }

    /// Whether a server may be started after a fault: not while its disk is no good, nor once
    /// faults are over, unless it was mended. One that was being stopped then ends only after that.
    pub fn may_boot(&self, server: Server, over: bool) -> bool {
        let inner = self.inner();
        let broken = [Damage::FailingSyncs(server), Damage::FullDisk(server)];
        !broken.iter().any(|damage| inner.faults.contains_key(damage)) && (!over || inner.mended.contains(&server))
    }

    /// Forgets all damage but that of other servers' disks. Gives the machines that stood still.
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
    fn what_two_faults_broke_is_mended_when_both_are_over() {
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
