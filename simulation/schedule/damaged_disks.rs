//! Injects damage to files. No operator touches a damaged member: a supervisor restarts it after
//! each exit, and it must return by itself.

use super::{Fault, Kept, Ms, fields::Part, injection::Injection, operator::Operator};
use crate::{
    history::Server,
    world::{AMPLE_ROOM, World},
};

const RESTART_PAUSE: Ms = Ms(250);

pub(super) struct DiskDamage<'a, T> {
    pub world: &'a World,
    pub operator: &'a Operator,
    pub injection: &'a Injection<T>,
}

impl<T: super::Target> DiskDamage<'_, T> {
    /// Returns false if the cluster can't bear the fault now.
    pub async fn inject(&self, fault: &Fault, id: Server) -> bool {
        let Self { world, operator, injection } = *self;
        let Some(disk) = world.disk(id).filter(|_| world.all_know_instance()) else { return false };
        match *fault {
            Fault::FailedRead { reads, down_ms, .. } if world.takes_part(id) => {
                world.kill(id, Kept::All);
                world.suspect_disk(id, true);
                disk.fail_read_after(Some(reads));
                injection.boot_after(id, down_ms).await;
                self.supervise(id, || injection.over() || world.takes_part(id)).await;
                disk.fail_read_after(None);
                // The failure may have ended the process just now.
                self.restart(id).await;
            }
            Fault::DamagedStart { crash_step, down_ms, .. } if world.takes_part(id) && operator.may_lose(id) => {
                world.damage_record(id);
                disk.crash_in_repair_after(crash_step.checked_sub(1));
                let repair = async {
                    injection.boot_after(id, down_ms).await;
                    self.await_repair(id).await;
                };
                operator.await_return(id, repair).await;
            }
            Fault::Decay { part, .. } if world.takes_part(id) && operator.may_lose(id) => {
                world.suspect_disk(id, true);
                let is_damaged = match part {
                    Part::Record => world.flip_record(id, 5).is_some(),
                    Part::Snapshot => disk.damage_snapshot(),
                    Part::MemberFile => disk.damage_member_file(),
                };
                operator.await_return(id, self.await_repair(id)).await;
                return is_damaged;
            }
            Fault::DeletedLog { .. } if world.takes_part(id) && operator.may_lose(id) => {
                world.suspect_disk(id, true);
                disk.delete_log();
                operator.await_return(id, self.await_repair(id)).await;
            }
            Fault::LowSpace { free_mib, ms, .. } => {
                disk.set_room(u64::from(free_mib) << 20);
                injection.sleep(ms).await;
                disk.set_room(AMPLE_ROOM);
            }
            Fault::DamagedMajority { more, ms, .. } => return self.damage_majority(id, more, ms).await,
            _ => return false,
        }
        true
    }

    /// Damages more than half of the voters, beginning with `first`. Undoes that after a while,
    /// which works only if all files have stayed.
    async fn damage_majority(&self, first: Server, more: u32, stays: Ms) -> bool {
        let Self { world, operator, injection } = *self;
        let servers = world.servers();
        let Some(_suspended) = operator.suspend_losses(servers.len()) else { return false };
        let count = servers.len().min(servers.len() / 2 + 1 + more as usize);
        let victims: Vec<Server> = servers.into_iter().cycle().skip_while(|id| *id != first).take(count).collect();
        let flipped: Vec<(Server, u64)> =
            victims.iter().filter_map(|id| Some((*id, world.damage_record(*id)?))).collect();
        let is_majority = flipped.len() == count;
        if is_majority {
            for id in &victims {
                injection.boot(*id).await;
            }
            injection.sleep(stays).await;
        }
        flipped.into_iter().for_each(|(id, index)| world.mend_record(id, index));
        for id in victims {
            injection.boot(id).await;
        }
        is_majority
    }

    /// Waits until a member takes part with sound files, and then deletes its evidence.
    async fn await_repair(&self, id: Server) {
        let Some(disk) = self.world.disk(id) else { return };
        self.supervise(id, || self.world.takes_part(id) && !disk.is_damaged()).await;
        disk.crash_in_repair_after(None);
        disk.delete_evidence();
    }

    async fn supervise(&self, id: Server, is_done: impl Fn() -> bool) {
        while !is_done() && !self.world.is_retired(id) {
            self.restart(id).await;
        }
    }

    async fn restart(&self, id: Server) {
        tokio::time::sleep(std::time::Duration::from_millis(RESTART_PAUSE.0)).await;
        if self.world.failure(id).is_some() {
            self.injection.boot(id).await;
        }
    }
}
