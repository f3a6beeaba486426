//! Repairs one random majority, called the *core*, and makes all other faults permanent.

use std::{cell::RefCell, time::Duration};

use tokio::time::{sleep, timeout};
use tracing::info;

use super::{Ending, Injector, Kept, Lasting, Schedule, chance::Chance, simulated::SimulatedTarget};
use crate::world::{Machine, World};

/// The time in which a repaired cluster finishes its founding or a change of members.
const SETTLES_WITHIN: Duration = Duration::from_secs(20);
/// With more entries kept in the log, it takes too many writes until a member needs a snapshot.
const KEPT_ENTRIES_MAX: u64 = 100;

/// Injects the ending that a schedule has, or else draws one.
pub struct Finale<'a> {
    schedule: &'a Schedule,
    injected: RefCell<Ending>,
}

impl<'a> Finale<'a> {
    #[must_use]
    pub fn new(schedule: &'a Schedule) -> Self {
        Self { schedule, injected: RefCell::default() }
    }

    /// Returns the ending as far as the run has injected it.
    #[must_use]
    pub fn injected(&self) -> Ending {
        self.injected.borrow().clone()
    }

    /// Returns true if only a majority is repaired at first.
    #[must_use]
    pub fn has_core(&self) -> bool {
        self.schedule.ending.as_ref().map_or(self.schedule.has_long_ending(), |given| !given.core.is_empty())
    }

    /// Returns the core. Returns `None` if the voters remain unknown, or the schedule's core is no
    /// majority of them.
    pub async fn mend_core(&self, world: &World, faults: &Injector<SimulatedTarget>) -> Option<Vec<u64>> {
        let given = self.schedule.ending.as_ref();
        let mut chance = Chance::new(world.plan().seed, "core");
        let links = world.broken_links();
        let (whole, voters) = voters(world, faults).await?;
        let mut core = chance.shuffled(whole);
        // A broken leader does more harm than a broken follower.
        if chance.percent(60) {
            core.sort_by_key(|id| Some(*id) == world.leader());
        }
        match given {
            Some(given) => core.retain(|id| given.core.contains(id)),
            None => core.truncate(voters / 2 + 1),
        }
        if given.is_some() && core.len() <= voters / 2 {
            info!(?core, voters, "the schedule repairs no majority, so its lasting faults are left out");
            return None;
        }
        self.injected.borrow_mut().core.clone_from(&core);
        faults.mend(&core).await;
        core.iter().for_each(|id| world.end_delays(*id));
        for (from, to, late) in links.into_iter().filter(|(from, to, _)| !core.contains(from) || !core.contains(to)) {
            info!(from, to, ?late, "a link stays broken");
            let (from, to) = (Machine::Server(from), Machine::Server(to));
            _ = late.map_or_else(|| world.link(from, to, false), |late| world.slow_link(from, to, late));
        }
        let others = world.servers().into_iter().filter(|id| !core.contains(id));
        let lasting = match given {
            Some(given) => given.faults.clone(),
            None => others.filter_map(|id| draw(world, id, &mut chance)).collect(),
        };
        lasting.iter().for_each(|fault| inject(world, fault));
        self.injected.borrow_mut().faults = lasting;
        Some(core)
    }

    /// Returns the voters if this run goes on to a slow snapshot.
    #[must_use]
    pub fn voters_for_slow_snapshot(&self, world: &World, faults: &Injector<SimulatedTarget>) -> Option<Vec<u64>> {
        let (whole, voters) = faults.target().operator().settled()?;
        // Among three voters, no third member of the majority could depose the leader.
        let is_drawn = Chance::new(world.plan().seed, "slow snapshot").percent(if voters > 3 { 50 } else { 5 });
        let is_wanted = self.schedule.ending.as_ref().map_or(is_drawn, |given| given.has_slow_snapshot);
        let is_possible = voters > 2 && whole.len() == voters && whole.iter().all(|id| world.is_up(*id));
        let follows = is_wanted && is_possible && world.plan().keep_entries <= KEPT_ENTRIES_MAX;
        self.injected.borrow_mut().has_slow_snapshot = follows;
        follows.then(|| whole.into_iter().collect())
    }
}

/// Repairs everything, and returns one voter that has its data.
pub async fn mend_all(world: &World, faults: &Injector<SimulatedTarget>) -> Option<Vec<u64>> {
    faults.mend_all().await;
    let (whole, _) = voters(world, faults).await?;
    Chance::new(world.plan().seed, "core").pick(&whole).map(|voter| vec![voter])
}

/// Returns the voters that have their data, and the number of all voters.
async fn voters(world: &World, faults: &Injector<SimulatedTarget>) -> Option<(Vec<u64>, usize)> {
    let known = || {
        let (whole, voters) = faults.target().operator().settled()?;
        let have_applied = world.recorder().read(|history| {
            whole.iter().all(|id| history.applied.iter().any(|applied| applied.server == *id && applied.index > 0))
        });
        have_applied.then(|| (whole.into_iter().collect(), voters))
    };
    if known().is_none() {
        faults.mend_all().await;
    }
    let settled = async {
        while known().is_none() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(SETTLES_WITHIN, settled).await.ok()?;
    known()
}

/// Most faults have ended by now, so each server outside the core gets a new one.
fn draw(world: &World, id: u64, chance: &mut Chance) -> Option<Lasting> {
    let others = world.servers().into_iter().filter(|other| *other != id);
    let links = others.flat_map(|other| [(id, other), (other, id)]);
    let (kind, share) = (chance.within(0..10), chance.pick(&[30, 50, 70, 100]).unwrap_or(100));
    let mut mixing = Chance::new(world.plan().seed, "mixed links");
    let (is_mixed, cut_parity) = (mixing.percent(40), mixing.within(0..2));
    let links: Vec<_> = links.filter(|_| kind >= 2 && (chance.percent(share) || is_mixed)).collect();
    Some(match kind {
        0 => Lasting::Kill(id),
        1 => Lasting::Pause(id),
        _ if links.is_empty() => return None,
        // Small messages still reach every second server, and nothing reaches the others.
        _ if is_mixed => {
            let every_second = |first| links.chunks(2).skip(first).step_by(2).flatten().copied().collect();
            Lasting::Links { cut: every_second(cut_parity), mtu: every_second(1 - cut_parity) }
        }
        2..5 => Lasting::Links { cut: Vec::new(), mtu: links },
        _ => Lasting::Links { cut: links, mtu: Vec::new() },
    })
}

fn inject(world: &World, fault: &Lasting) {
    let is_effective = match fault {
        Lasting::Kill(id) => world.kill(*id, Kept::Nothing),
        Lasting::Pause(id) => world.pause(*id),
        Lasting::Links { cut, mtu } => {
            cut.iter().for_each(|(from, to)| _ = world.link(Machine::Server(*from), Machine::Server(*to), false));
            mtu.iter().for_each(|(from, to)| world.drop_large(*from, *to));
            true
        }
    };
    info!("{}", fault.sentence());
    world.recorder().fault(fault.kind(), fault.sentence(), is_effective);
}
