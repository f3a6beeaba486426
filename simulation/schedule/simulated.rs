//! The `Target` implementation that injects faults into a simulated world.

use std::{collections::BTreeSet, time::Duration};

use ringfence_core::levels::LEVEL_NEWEST;
use ringfence_raft::MemoryDisk;
use tokio::sync::mpsc;
use tracing::info;

use super::{
    Fault, Happening, Kept, Ms, Of, Timed,
    damaged_disks::DiskDamage,
    injection::Injection,
    links::Link,
    operator::Operator,
    target::{Record, Target},
};
use crate::{
    history::{ClientId, Machine, Recorder, Server, Time},
    world::{MessageFaults, Odds, Setup, Trouble, World},
};

/// The time between two entries of [`Fault::Busy`]. An entry takes up to three messages, and a
/// simulated stream carries one a millisecond.
const BUSY_GAP: Ms = Ms(4);

/// A simulated world, and the operator that changes its members.
pub struct SimulatedTarget {
    world: World,
    operator: Operator,
}

impl SimulatedTarget {
    #[must_use]
    pub fn new(world: &World) -> Self {
        Self { world: world.clone(), operator: Operator::new(world) }
    }

    #[must_use]
    pub fn operator(&self) -> &Operator {
        &self.operator
    }

    /// Corrupts a record of a server's log while the server is down. The server is then restarted,
    /// and may refuse to start. Eventually a new server replaces it.
    async fn rot(injection: &Injection<Self>, id: Server, back: u64, (down, wait): (Ms, Ms), record: Record) {
        let Self { world, operator } = &*injection.target;
        world.kill(id, Kept::All);
        let index = world.recorder().read(|history| {
            let log = history.logs.iter().rev().find(|log| log.server == id)?;
            let first = *log.entries.keys().next()?;
            Some(log.entries.keys().next_back()?.saturating_sub(back).max(first))
        });
        record.effective(index.is_some_and(|index| world.rot(id, index)));
        injection.boot_after(id, down).await;
        injection.sleep(wait).await;
        info!(server = id, failure = world.failure(id), "a record of its log had rotted");
        operator.replace_lost(id).await;
    }

    /// Injects [`Fault::FormerDisk`], as far as the fault phase lasts.
    async fn former_disk(injection: &Injection<Self>, id: Server, (down, stays): (Ms, Ms)) {
        let world = &injection.target.world;
        let goes_on = || !injection.over() && !world.is_retired(id);
        let former = world.take_disk(id);
        injection.boot(id).await;
        while goes_on() && !world.takes_part(id) {
            injection.sleep(Ms(50)).await;
        }
        let follower = world.servers().into_iter().find(|other| *other != id && Some(*other) != world.leader());
        let Some(follower) = follower.filter(|_| goes_on()) else { return };
        world.kill(follower, Kept::All);
        injection.boot_after(follower, down).await;
        let Some(leader) = world.leader().filter(|_| goes_on()) else { return };
        world.kill(leader, Kept::Nothing);
        world.return_disk(id, &former, Setup::FormerDisk);
        injection.boot(id).await;
        injection.sleep(stays).await;
        world.reset(id, Setup::Member);
        injection.boot(id).await;
        injection.boot(leader).await;
    }

    async fn twin(injection: &Injection<Self>, id: Server, stays: Ms) {
        let world = &injection.target.world;
        if world.found_twin(id, || injection.over()).await {
            world.reconfigure(id, Setup::Twin { serves_clients: false });
            injection.boot(id).await;
            injection.sleep(stays).await;
        }
        world.reset(id, Setup::Member);
        injection.boot(id).await;
    }

    /// Injects a fault that costs a server its data, if the cluster can bear that. The operator
    /// then repairs the damage.
    async fn mishap(injection: &Injection<Self>, fault: Fault, id: Server, record: Record) {
        let Self { world, operator } = &*injection.target;
        match fault {
            Fault::OnlySnapshots { down_ms, .. } | Fault::OnlyLog { down_ms, .. } if operator.may_lose(id) => {
                record.effective(true);
                let keeps_log = matches!(fault, Fault::OnlyLog { .. });
                world.damage_disk(id, if keeps_log { MemoryDisk::lose_snapshots } else { MemoryDisk::lose_log });
                operator.await_return(id, injection.boot_after(id, down_ms)).await;
            }
            Fault::EmptyDisk { down_ms, .. } if world.plan().real_disks.is_none() && operator.may_lose(id) => {
                record.effective(true);
                world.lose_disk(id);
                operator.await_return(id, injection.boot_after(id, down_ms)).await;
            }
            Fault::LostDisk { down_ms, .. } if operator.may_retire(id) => {
                record.effective(true);
                world.retire(id);
                injection.sleep(down_ms).await;
                operator.replace_lost(id).await;
            }
            Fault::Rot { back, down_ms, ms, .. } if world.is_up(id) && operator.may_retire(id) => {
                Self::rot(injection, id, back, (down_ms, ms), record).await;
            }
            Fault::Twin { ms, .. } if world.all_know_instance() && operator.may_lose(id) => {
                record.effective(true);
                operator.await_return(id, Self::twin(injection, id, ms)).await;
            }
            Fault::FormerDisk { down_ms, ms, .. } if world.takes_part(id) && operator.may_lose(id) => {
                record.effective(true);
                operator.await_return(id, Self::former_disk(injection, id, (down_ms, ms))).await;
            }
            Fault::RolledBack { back_ms, .. } => {
                let Some(copy) = world.disk(id).map(|disk| disk.copy()) else { return record.effective(false) };
                injection.sleep(back_ms).await;
                record.effective(true);
                world.roll_back(id, &copy);
                injection.boot(id).await;
                operator.end_quarantines().await;
            }
            Fault::DamagedStart { .. }
            | Fault::DamagedMajority { .. }
            | Fault::Decay { .. }
            | Fault::DeletedLog { .. }
            | Fault::LowSpace { .. }
            | Fault::FailedRead { .. } => {
                record.effective(DiskDamage { world, operator, injection }.inject(&fault, id).await);
            }
            Fault::Misapplied { .. } => {
                record.effective(true);
                world.misapply(id);
                operator.end_quarantines().await;
            }
            _ => record.effective(false),
        }
    }
}

impl Target for SimulatedTarget {
    fn recorder(&self) -> &Recorder {
        self.world.recorder()
    }

    fn servers(&self) -> Vec<Server> {
        self.world.servers()
    }

    fn clients(&self) -> Vec<ClientId> {
        self.world.clients()
    }

    fn leader(&self) -> Option<Server> {
        self.world.leader()
    }

    fn is_up(&self, server: Server) -> bool {
        self.world.is_up(server)
    }

    fn on_happening(&self) -> mpsc::UnboundedReceiver<(Time, Server, Happening)> {
        self.world.on_happening()
    }

    fn whole_voters(&self) -> Option<(BTreeSet<Server>, usize)> {
        self.operator.settled()
    }

    fn ttl_ms(&self, client: ClientId) -> u64 {
        self.world.longest_ttl(client).as_millis() as u64
    }

    fn begins(&self, timed: &Timed, there: Option<Server>) {
        info!(fault = timed.id, there, "{}", timed.fault);
    }

    fn can_cut(&self) -> bool {
        true
    }

    async fn set_links(&self, links: &[Link], whole: bool) -> bool {
        links.iter().fold(false, |any, (from, to)| self.world.link(*from, *to, whole) || any)
    }

    async fn set_messages(&self, faults: &[Fault]) {
        let mut sum = MessageFaults::default();
        for (of, odds) in faults.iter().filter_map(odds) {
            if matches!(of, Of::Raft | Of::Both) {
                add(&mut sum.servers, &odds);
            }
            if matches!(of, Of::Calls | Of::Both) {
                add(&mut sum.clients, &odds);
            }
            if of == Of::Batches {
                add(&mut sum.batches, &odds);
            }
        }
        self.world.messages(sum);
    }

    async fn affected(&self, links: Option<&[Link]>) -> Option<u64> {
        links.is_none().then(|| self.world.troubled().values().sum())
    }

    async fn slow_sends(&self, server: Server, by: Option<Duration>) -> bool {
        let from = Machine::Server(server);
        let servers = self.world.servers().into_iter().map(Machine::Server);
        let others = servers.chain(self.world.clients().into_iter().map(Machine::Client)).filter(|to| *to != from);
        others.filter(|to| self.world.slow_link(from, *to, by.unwrap_or_default())).count() > 0
    }

    async fn mend_network(&self) {
        self.world.heal_network();
    }

    async fn kill(&self, server: Server, kept: Kept) -> bool {
        self.world.kill(server, kept)
    }

    async fn kill_all(&self, kept: Kept) -> bool {
        self.world.servers().into_iter().filter(|server| self.world.kill(*server, kept)).count() > 0
    }

    async fn stop(&self, server: Server) -> bool {
        self.world.stop(server).await
    }

    async fn boot(&self, server: Server, may: impl FnOnce() -> bool + Send) {
        if may() {
            self.world.boot(server);
        }
    }

    fn next_version(&self) -> u32 {
        // If the last upgrade was interrupted, finish it first.
        (self.world.newest_level() + u32::from(!self.world.levels_differ())).max(LEVEL_NEWEST)
    }

    fn version_missed(&self, server: Server) -> Option<u32> {
        let newest = self.world.newest_level();
        self.world.level(server).filter(|level| *level < newest).map(|_| newest)
    }

    fn upgrade(&self, server: Server, version: u32) {
        self.world.upgrade(server, version);
    }

    async fn pause(&self, machine: Machine, paused: bool) -> bool {
        match (machine, paused) {
            (Machine::Server(server), true) => self.world.pause(server),
            (Machine::Server(server), false) => self.world.resume(server),
            (Machine::Client(client), paused) => self.world.pause_client(client, paused),
        }
    }

    async fn slow_syncs(&self, server: Server, by: Option<Duration>) -> bool {
        self.world.sync_time(server, by.unwrap_or(self.world.plan().sync_time)) && self.world.is_up(server)
    }

    async fn slow_applies(&self, server: Server, by: Option<Duration>) -> bool {
        self.world.apply_time(server, by.unwrap_or_default()) && self.world.is_up(server)
    }

    async fn switch_client(&self, client: ClientId, on: bool) -> bool {
        self.world.switch_client(client, on)
    }

    async fn fail_syncs(&self, server: Server, fail: bool) -> bool {
        if fail {
            self.world.excuse(server);
        }
        self.world.disk(server).map(|disk| disk.fail_syncs(fail)).is_some() && self.world.is_up(server)
    }

    async fn fill_disk(&self, server: Server, full: bool) -> bool {
        if full {
            self.world.excuse(server);
        }
        self.world.disk(server).map(|disk| disk.set_full(full)).is_some() && self.world.is_up(server)
    }

    async fn transfer(&self, to: Server) -> bool {
        self.operator.transfer(to).await
    }

    async fn special(injection: &Injection<Self>, fault: &Fault, server: Option<Server>, record: Record) {
        let Self { world, operator } = &*injection.target;
        match (fault.clone(), server) {
            (
                Fault::Broken { permille, ms, .. }
                | Fault::Torn { permille, ms, .. }
                | Fault::Stalled { permille, ms, .. },
                Some(id),
            ) => {
                let trouble = match fault {
                    Fault::Stalled { by_ms, .. } => Trouble::Stalls(Duration::from_millis(by_ms.0)),
                    Fault::Torn { .. } => Trouble::Tears,
                    _ => Trouble::Breaks,
                };
                let disturbance = world.disturb(id, trouble, permille);
                injection.sleep(ms).await;
                record.affected(world.calm(&disturbance));
            }
            (Fault::SlowConfirm { by_ms, ms, .. }, Some(id)) => {
                record.effective(world.is_up(id));
                world.confirm_time(id, Duration::from_millis(by_ms.0));
                injection.sleep(ms).await;
                world.confirm_time(id, Duration::ZERO);
            }
            (Fault::Behind { ms, .. }, Some(id)) => {
                record.effective(world.is_up(id));
                world.withhold_entries(id, true);
                injection.sleep(ms).await;
                world.withhold_entries(id, false);
            }
            (Fault::Busy { ms, .. }, Some(id)) => {
                record.effective(world.leader() == Some(id));
                for _ in (0..ms.0 / BUSY_GAP.0).take_while(|_| !injection.over()) {
                    world.propose_empty(id);
                    injection.sleep(BUSY_GAP).await;
                }
            }
            (Fault::FullState { room, ms }, _) => {
                record.effective(true);
                world.bound_state(Some(room.into()));
                injection.sleep(ms).await;
                world.bound_state(None);
            }
            (Fault::Clock { node, ppm }, _) => {
                world.drift(node, ppm);
                record.effective(ppm != 0);
            }
            (Fault::Grow { learns_ms }, _) => {
                record.effective(operator.grow(Some(Duration::from_millis(learns_ms.0))).await);
            }
            (Fault::Add {}, _) => record.effective(operator.grow(None).await),
            (Fault::Promote {}, _) => record.effective(operator.promote().await),
            (Fault::Remove { .. }, Some(id)) => record.effective(operator.remove(id).await),
            (Fault::Replace { .. }, Some(id)) => record.effective(operator.replace(id).await),
            (fault, Some(id)) => Self::mishap(injection, fault, id, record).await,
            _ => record.effective(false),
        }
    }
}

/// Returns the kind of messages that a fault affects, and the probabilities with which the fault
/// delays, duplicates or drops a message.
fn odds(fault: &Fault) -> Option<(Of, Odds)> {
    let share = |permille: u32| f64::from(permille.min(1000)) / 1000.0;
    let late = |by: Ms| Duration::from_millis(by.0);
    let none = Odds::default();
    Some(match *fault {
        Fault::Late { of, permille, by_ms, .. } => (of, Odds { delay: share(permille), late_max: late(by_ms), ..none }),
        Fault::Shuffled { of, by_ms, .. } => (of, Odds { delay: 1.0, late_max: late(by_ms), ..none }),
        Fault::Twice { of, permille, by_ms, .. } => {
            (of, Odds { twice: share(permille), late_max: late(by_ms), ..none })
        }
        Fault::Lost { of, permille, .. } => (of, Odds { lose: share(permille), ..none }),
        Fault::Unanswered { of, permille, .. } => (of, Odds { lose_answer: share(permille), ..none }),
        Fault::Severed { of, permille, .. } => (of, Odds { sever: share(permille), ..none }),
        Fault::Strayed { of, permille, by_ms, .. } => {
            (of, Odds { stray: share(permille), late_max: late(by_ms), ..none })
        }
        Fault::Hanging { of, permille, .. } => (of, Odds { hang: share(permille), ..none }),
        _ => return None,
    })
}

/// Adds to `sum` the probabilities of another, independent fault.
fn add(sum: &mut Odds, odds: &Odds) {
    for (sum, odds) in [
        (&mut sum.delay, odds.delay),
        (&mut sum.twice, odds.twice),
        (&mut sum.lose, odds.lose),
        (&mut sum.lose_answer, odds.lose_answer),
        (&mut sum.sever, odds.sever),
        (&mut sum.stray, odds.stray),
        (&mut sum.hang, odds.hang),
    ] {
        *sum = (*sum + odds).min(1.0);
    }
    sum.late_max = sum.late_max.max(odds.late_max);
}
