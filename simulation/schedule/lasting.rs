//! Repairs one random majority, called the *core*, and makes all other faults permanent.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::info;

use super::{Injector, Kept, chance::Chance, simulated::SimulatedTarget};
use crate::world::{Machine, World};

/// The time in which a repaired cluster finishes its founding or a change of members.
const SETTLES_WITHIN: Duration = Duration::from_secs(20);
/// With more entries kept in the log, it takes too many writes until a member needs a snapshot.
const KEPT_ENTRIES_MAX: u64 = 100;

/// Returns the core. Returns `None`, with everything repaired, if the voters remain unknown.
pub async fn mend_core(world: &World, faults: &Injector<SimulatedTarget>) -> Option<Vec<u64>> {
    let mut chance = Chance::new(world.plan().seed, "core");
    let links = world.broken_links();
    let (whole, voters) = voters(world, faults).await?;
    let mut core = chance.shuffled(whole);
    // A broken leader does more harm than a broken follower.
    if chance.percent(60) {
        core.sort_by_key(|id| Some(*id) == world.leader());
    }
    core.truncate(voters / 2 + 1);
    faults.mend(&core).await;
    for (from, to, late) in links.into_iter().filter(|(from, to, _)| !core.contains(from) || !core.contains(to)) {
        info!(from, to, ?late, "a link stays broken");
        let (from, to) = (Machine::Server(from), Machine::Server(to));
        _ = late.map_or_else(|| world.link(from, to, false), |late| world.slow_link(from, to, late));
    }
    for id in world.servers().into_iter().filter(|id| !core.contains(id)) {
        break_further(world, id, &mut chance);
    }
    Some(core)
}

/// Repairs everything, and returns one voter that has its data.
pub async fn mend_all(world: &World, faults: &Injector<SimulatedTarget>) -> Option<Vec<u64>> {
    faults.mend_all().await;
    let (whole, _) = voters(world, faults).await?;
    Chance::new(world.plan().seed, "core").pick(&whole).map(|voter| vec![voter])
}

/// Returns the voters if this seed goes on to a slow snapshot.
#[must_use]
pub fn voters_for_slow_snapshot(world: &World, faults: &Injector<SimulatedTarget>) -> Option<Vec<u64>> {
    let (whole, voters) = faults.target().operator().settled()?;
    // Among three voters, no third member of the majority could depose the leader.
    let is_drawn = Chance::new(world.plan().seed, "slow snapshot").percent(if voters > 3 { 50 } else { 5 });
    let is_possible = voters > 2 && whole.len() == voters && whole.iter().all(|id| world.is_up(*id));
    (is_drawn && is_possible && world.plan().keep_entries <= KEPT_ENTRIES_MAX).then(|| whole.into_iter().collect())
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
fn break_further(world: &World, id: u64, chance: &mut Chance) {
    let others = world.servers().into_iter().filter(|other| *other != id);
    let links = others.flat_map(|other| [(id, other), (other, id)]);
    let (kind, share) = (chance.within(0..10), chance.pick(&[30, 50, 70, 100]).unwrap_or(100));
    let mut mixing = Chance::new(world.plan().seed, "mixed links");
    let (is_mixed, cut_parity) = (mixing.percent(40), mixing.within(0..2));
    let links: Vec<_> = links.filter(|_| kind >= 2 && (chance.percent(share) || is_mixed)).collect();
    let (name, is_effective) = match kind {
        0 => ("lasting-kill", world.kill(id, Kept::Nothing)),
        1 => ("lasting-pause", world.pause(id)),
        // Small messages still reach every second server, and nothing reaches the others.
        _ if is_mixed => {
            for (place, (from, to)) in links.iter().enumerate() {
                match place / 2 % 2 == cut_parity {
                    true => _ = world.link(Machine::Server(*from), Machine::Server(*to), false),
                    false => world.drop_large(*from, *to),
                }
            }
            ("lasting-mix", true)
        }
        2..5 => {
            links.iter().for_each(|(from, to)| world.drop_large(*from, *to));
            ("lasting-mtu", !links.is_empty())
        }
        _ => {
            links.iter().for_each(|(from, to)| _ = world.link(Machine::Server(*from), Machine::Server(*to), false));
            ("lasting-cuts", !links.is_empty())
        }
    };
    info!(server = id, ?links, "{name}");
    world.recorder().fault(name, format!("{name} whom={id} links={links:?}"), is_effective);
}
