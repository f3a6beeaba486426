//! Hooks through which servers and clients report internal events and query the world.

use std::{rc::Rc, sync::Weak, time::Duration};

use futures::channel::oneshot;
use madsim::task::NodeId;
use ringfence_probes::hooks::{self, Delivery, Happening, Message, Transit};

use super::{
    Machine, Setup, World, here,
    state::{Shared, machine},
};
use crate::{
    history::{self, Decision, Stamp, Time, Trust},
    techniques::Technique,
};

/// The size of the parts in which a watch sends a revision: enough for one or two events.
const PART_BYTES: usize = 220;
/// The pause between two parts, long enough for a fault to strike between them.
const PART_GAP: Duration = Duration::from_millis(2);
/// About the TTL of ZooKeeper's and Redis' clients, which report no renewals.
const OTHER_TTL: Duration = Duration::from_secs(4);

/// Holds the world weakly, so that the hooks don't keep it alive.
struct WorldHooks(Weak<Shared>);

/// Routes the hooks' reports and queries to this world from now on.
pub(super) fn listen(world: &World) {
    hooks::listen(Some(Rc::new(WorldHooks(std::sync::Arc::downgrade(&world.shared)))));
}

impl WorldHooks {
    fn world(&self) -> Option<World> {
        self.0.upgrade().map(|shared| World { shared })
    }

    /// Returns the world and the current server, if that belongs to the world's own cluster.
    fn member(&self) -> Option<(World, u64)> {
        let (world, Machine::Server(id)) = (self.world()?, here()?) else { return None };
        let is_member = world.inner().servers.get(&id)?.setup == Setup::Member;
        is_member.then_some((world, id))
    }
}

impl hooks::World for WorldHooks {
    fn happened(&self, happening: Happening) {
        let Some(world) = self.world() else { return };
        match (here(), happening) {
            (Some(Machine::Client(id)), Happening::ClientAnswered | Happening::ClientGranted) => {
                world.emit(id.into(), happening);
            }
            (Some(Machine::Server(id)), Happening::WaitBegun) if world.leader() == Some(id) => {}
            (Some(Machine::Server(id)), _) => world.emit(id, happening),
            _ => {}
        }
    }

    fn fate(&self, message: Message) -> Delivery {
        let Some(world) = self.world() else { return Delivery::Deliver };
        let Some(from) = here() else { return Delivery::Deliver };
        let now = world.recorder().now();
        world.inner().net.fate(from, message, now)
    }

    fn misses_leader(&self, server: u64) -> bool {
        self.world().is_some_and(|world| world.inner().servers.get(&server).is_some_and(|server| server.misses_leader))
    }

    fn transit(&self, from: NodeId, to: NodeId) -> Transit {
        let Some(world) = self.world() else { return Transit::default() };
        let Some(link) = machine(from).zip(machine(to)) else { return Transit::default() };
        world.inner().transit(link)
    }

    fn notify_of_repair(&self, waiter: oneshot::Sender<()>) {
        if let (Some(world), Some(Machine::Server(id))) = (self.world(), here()) {
            world.inner().net.held_up.entry(id).or_default().push(waiter);
        }
    }

    fn links(&self) -> bool {
        let Some(world) = self.world() else { return false };
        here().is_some_and(|here| world.has_links(here))
    }

    fn apply_time(&self) -> Duration {
        let (Some(world), Some(Machine::Server(id))) = (self.world(), here()) else { return Duration::ZERO };
        world.inner().net.applies.get(&id).copied().unwrap_or_default()
    }

    fn send_time(&self, to: u64, bytes: usize) -> Duration {
        let (Some(world), Some(Machine::Server(from))) = (self.world(), here()) else { return Duration::ZERO };
        let now = world.recorder().now();
        let time = world.inner().net.send_time((from, to), bytes, Duration::from_nanos(now));
        // The sender doesn't wait for less.
        if time.as_millis() > 0 {
            let period = (now, now + time.as_nanos() as u64);
            world.recorder().add(|history| history.full_links.entry((from, to)).or_default().push(period));
        }
        time
    }

    fn applies(&self) {
        if let (Some(world), Some(Machine::Server(id))) = (self.world(), here()) {
            world.misapply_if_due(id);
        }
    }

    fn confirm_time(&self) -> Duration {
        let (Some(world), Some(Machine::Server(id))) = (self.world(), here()) else { return Duration::ZERO };
        world.inner().net.confirmations.get(&id).copied().unwrap_or_default()
    }

    fn limit(&self, name: &'static str) -> Option<usize> {
        let world = self.world()?;
        let plan = world.plan();
        match name {
            "watch-part-bytes" if !plan.allows(Technique::SmallParts) => None,
            "watch-part-bytes" if plan.moments => Some(PART_BYTES),
            _ => plan.limits.get(name).copied(),
        }
    }

    fn snapshot_gap(&self) -> Duration {
        self.world().map_or(Duration::ZERO, |world| world.inner().net.snapshot_gap)
    }

    fn part_gap(&self) -> Duration {
        let has_gaps = self.world().is_some_and(|world| world.plan().allows(Technique::SmallParts));
        if has_gaps { PART_GAP } else { Duration::ZERO }
    }

    fn state_bytes_max(&self) -> Option<u64> {
        self.world()?.inner().state_bytes_max
    }

    fn unanswered(&self, session: u64) {
        let Some(world) = self.world() else { return };
        world.recorder().lost_answer(session);
        world.emit_on_leader(Happening::AnswerLost);
    }

    fn drift_ppm(&self) -> i64 {
        let Some(world) = self.world() else { return 0 };
        let Some(here) = here() else { return 0 };
        world.inner().drift.get(&here).map_or(0, |drift| drift.ppm)
    }

    fn local_ns(&self) -> u64 {
        let Some(world) = self.world() else { return 0 };
        let now = world.recorder().now();
        let here = here();
        let inner = world.inner();
        here.and_then(|here| inner.drift.get(&here)).map_or(now, |drift| drift.local_ns(now))
    }

    fn renewed(&self, session: u64, ttl: Duration, sent_ns: u64) {
        let Some(world) = self.world() else { return };
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        world.recorder().renewed(session, ttl_ms, sent_ns);
        if let Some(Machine::Client(client)) = here() {
            let is_longest = world.inner().leases.get(&client).is_none_or(|(most, end)| ttl >= *most || *end < sent_ns);
            if is_longest {
                world.inner().leases.insert(client, (ttl, sent_ns + ttl.as_nanos() as Time));
            }
            world.emit(client.into(), Happening::ClientRenewed);
            world.recorder().add(|history| _ = history.session_clients.entry(session).or_insert(client));
        }
    }

    fn trusted(&self, session: u64, ttl: Duration, sent: Time, length: Duration) {
        let Some(world) = self.world() else { return };
        let trust = Trust { session, ttl_ms: ttl.as_millis() as u64, sent, length: length.as_nanos() as Time };
        world.recorder().add(|history| history.trusts.push(trust));
    }

    fn stamped(&self, term: u64, clock_ms: u64) {
        let Some((world, server)) = self.member() else { return };
        let stamp = Stamp { server, term, at: world.recorder().now(), clock_ms };
        world.recorder().add(|history| history.stamps.push(stamp));
    }

    fn confirmed(&self, index: u64, took: Duration) {
        let Some((world, server)) = self.member() else { return };
        let at = world.recorder().now();
        let began = at - took.as_nanos() as Time;
        let supporters = world.inner().net.answered(server, began, at).chain([server]).collect();
        let decision = Decision { server, at, index, began: Some(began), supporters };
        world.recorder().add(|history| history.decisions.push(decision));
    }

    fn indexed(&self, index: u64, took: Duration) {
        let Some((world, server)) = self.member() else { return };
        // Only the leader can tell who has confirmed the index.
        let (at, supporters) = (world.recorder().now(), world.inner().servers.keys().copied().collect());
        let decision = Decision { server, at, index, began: Some(at - took.as_nanos() as Time), supporters };
        world.recorder().add(|history| history.decisions.push(decision));
    }

    fn appended(&self, index: u64) {
        let Some((world, server)) = self.member() else { return };
        world.inner().servers.entry(server).and_modify(|machine| machine.in_term = machine.in_term.max(index));
    }

    fn received(&self, path: &str, message: &dyn std::any::Any) {
        if let Some(world) = self.world() {
            world.received(path, message);
        }
    }

    fn voted(&self, term: u64, candidate: u64) {
        let Some(world) = self.world() else { return };
        if let Some(Machine::Server(id)) = here() {
            world.recorder().voted(id, history::term(term, candidate));
            // The vote must be on the disk already, whether or not the power fails now.
            world.record_log(id);
        }
    }
}

impl World {
    /// The longest TTL among a client's sessions.
    pub(crate) fn longest_ttl(&self, client: u32) -> Duration {
        self.inner().leases.get(&client).map_or(OTHER_TTL, |(ttl, _)| *ttl)
    }

    /// Reports a client's event as if it had happened on the leader, so that a fault can strike the
    /// leader. Does nothing if there is no leader.
    pub(crate) fn emit_on_leader(&self, happening: Happening) {
        if let Some(leader) = self.leader() {
            self.emit(leader, happening);
        }
    }

    /// Sends an event on a server to all subscribers.
    pub(crate) fn emit(&self, id: u64, happening: Happening) {
        let now = self.recorder().now();
        self.inner().listeners.retain(|listener| listener.send((now, id, happening)).is_ok());
    }
}
