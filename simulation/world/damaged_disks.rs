//! Flips bits on the servers' disks, and follows the repairs.

use ringfence_raft::{Node, read_log};

use super::{Kept, World};

/// The free space of a disk that may run short. A server monitors only a disk with a limit.
pub const AMPLE_ROOM: u64 = 1 << 40;

impl World {
    /// Flips a bit in a durable record, `back` places before the log's end. Returns its index.
    #[must_use]
    pub fn flip_record(&self, id: u64, back: usize) -> Option<u64> {
        let (records, _) = read_log::durable(&self.disk(id)?);
        let (index, _) = records.iter().rev().take(back + 1).next_back()?;
        self.disk(id)?.damage(*index).then_some(*index)
    }

    /// Cuts a server's power, and flips a bit in its last record. Returns that record's index.
    pub fn damage_record(&self, id: u64) -> Option<u64> {
        self.kill(id, Kept::Nothing);
        let index = self.flip_record(id, 0)?;
        self.server(id, |server| server.damaged = true);
        Some(index)
    }

    /// Ends a server's process, and undoes [`World::damage_record`].
    pub fn mend_record(&self, id: u64, index: u64) {
        self.kill(id, Kept::All);
        self.server(id, |server| {
            server.disk.damage(index);
            (server.damaged, server.awaits_repair) = (false, false);
        });
    }

    /// Allows a server to exit for its disk, or ends that.
    pub fn suspect_disk(&self, id: u64, is_suspect: bool) {
        self.server(id, |server| server.rotten = is_suspect);
    }

    /// Keeps the disk out of the history while its damaged files wait, and counts it as lost once
    /// they have moved.
    pub(super) fn follow_repair(&self, id: u64, node: &Node) {
        let awaits_repair = node.awaits_repair();
        let changed = self.server(id, |server| {
            let changed = std::mem::replace(&mut server.awaits_repair, awaits_repair) != awaits_repair;
            server.damaged = if changed { awaits_repair } else { server.damaged };
            changed
        });
        if changed == Some(true) {
            self.recorder().lost_disk(id);
        }
    }
}
