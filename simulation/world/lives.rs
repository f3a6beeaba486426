//! Starts, stops, kills and restarts servers. A **life** is one run of a server, from its start
//! until it stops.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::future::{join, select};
use madsim::task::NodeId;
use ringfence_consensus::{Consensus as _, Membership as _};
use ringfence_probes::{hit, hooks::Happening, marks, plant};
use ringfence_raft::{DataPlace, MemoryDisk, Node};
use ringfence_replica::Replica;
use ringfence_server::{config::Settings, server::Server};
use tokio::sync::oneshot;
use tracing::info;

use super::{
    AMPLE_ROOM, Machine, Setup, World,
    addresses::{CLIENT_PORT, PEER_PORT, address, ip, member, redis_address, zookeeper_address},
    observer::{ReplicaObserver, Unrecorded},
    setup::RESTORED,
    state::ServerMachine,
};
use crate::{
    history::{self, Condition, Failure, Level},
    schedule::{Kept, limits::HISTORY_BYTES},
};

impl World {
    pub(super) fn add_server(&self, id: u64, join: bool) {
        // New machines get the newest version.
        let server = ServerMachine { join, level: self.newest_level(), ..ServerMachine::default() };
        server.disk.set_sync_time(self.plan().sync_time);
        self.add_machine(Machine::Server(id), format!("server {id}"), ip(id));
        self.inner().servers.insert(id, server);
        self.boot(id);
    }

    /// The newest feature level that any server understands, or will understand after its next
    /// start.
    #[must_use]
    pub fn newest_level(&self) -> u32 {
        self.inner().servers.values().map(|server| server.level).max().unwrap_or(self.plan().level)
    }

    /// The newest feature level that a server understands, or will understand after its next start.
    #[must_use]
    pub fn level(&self, id: u64) -> Option<u32> {
        self.inner().servers.get(&id).map(|server| server.level)
    }

    /// Returns true if a rolling upgrade has not reached all servers.
    #[must_use]
    pub fn levels_differ(&self) -> bool {
        let newest = self.newest_level();
        let inner = self.inner();
        let mut there = inner.servers.iter().filter(|(id, _)| !inner.gone.contains(*id));
        there.any(|(_, server)| server.level < newest)
    }

    /// Makes a server forward its writes as it does before its leader's first append has arrived.
    pub fn hide_leader(&self, id: u64) {
        self.server(id, |server| server.misses_leader = true);
    }

    /// Makes a server support this feature level from its next start on.
    pub fn upgrade(&self, id: u64, level: u32) {
        self.server(id, |server| server.level = server.level.max(level));
    }

    /// Starts a new server that waits to be added to the cluster, and returns its id.
    #[must_use]
    pub fn new_server(&self) -> u64 {
        let id = self.inner().servers.len() as u64 + 1;
        self.add_server(id, true);
        id
    }

    /// Returns true if the server runs or is paused.
    #[must_use]
    pub fn is_up(&self, id: u64) -> bool {
        self.inner().servers.get(&id).is_some_and(|server| server.up)
    }

    /// Returns the error with which the server last exited, if any.
    #[must_use]
    pub fn failure(&self, id: u64) -> Option<String> {
        self.inner().servers.get(&id).and_then(|server| server.failure.clone())
    }

    /// The leader of the newest term that was seen, if that server is up.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        let inner = self.inner();
        let (_, leader) = inner.led;
        inner.servers.get(&leader).filter(|server| server.up).map(|_| leader)
    }

    /// Cuts a server's power, or with [`Kept::All`] kills only its process. Unsynced writes are
    /// lost, except for `kept`. Returns false if the server was already down.
    pub fn kill(&self, id: u64, kept: Kept) -> bool {
        let Some(disk) = self.disk(id) else { return false };
        let was_up = self.is_up(id);
        if kept != Kept::All && disk.unsynced() > 0 {
            hit(marks::WRITES_LOST);
            if self.leader() == Some(id) {
                hit(marks::LEADER_LOST_POWER);
            }
        }
        // Crash the disk before killing the node. The node's destructors still run, and must not be
        // able to write.
        match kept {
            Kept::Nothing => disk.crash(),
            Kept::Writes(writes) => disk.crash_keeping(writes as usize),
            Kept::All => disk.end_process(),
        }
        if !was_up {
            return false;
        }
        // If all writes survive, only the process has died, and its machine closes the connections.
        self.server(id, |server| server.off = kept != Kept::All);
        self.ended(id, None);
        self.record_log(id);
        true
    }

    /// Marks the server as allowed to exit with an error until it starts on a working disk,
    /// because its disk fails or is full.
    pub fn excuse(&self, id: u64) {
        self.server(id, |server| server.excused = true);
    }

    /// Corrupts a record of a server's log, after which the server is allowed to refuse to start.
    /// Returns false if there is no such record.
    pub fn rot(&self, id: u64, index: u64) -> bool {
        let is_rotten = self.disk(id).is_some_and(|disk| disk.damage(index));
        self.server(id, |server| server.rotten |= is_rotten);
        is_rotten
    }

    /// Starts a server from its disk. Returns false if the server is already running or is retired.
    pub fn boot(&self, id: u64) -> bool {
        let (node, life, settings, stopped) = {
            let mut inner = self.inner();
            let Some(node) = inner.machines.get(&Machine::Server(id)).copied() else { return false };
            if inner.gone.contains(&id) {
                return false;
            }
            let Some(server) = inner.servers.get_mut(&id).filter(|server| !server.up) else { return false };
            let (stop, stopped) = oneshot::channel();
            server.life += 1;
            server.up = true;
            server.paused = false;
            server.off = false;
            server.failure = None;
            server.excused = server.disk.is_failing() && !plant!(FailingDiskNotExcused);
            server.stop = Some(stop);
            if self.plan().repairs {
                server.disk.set_room(server.disk.room().min(AMPLE_ROOM));
            }
            (node, server.life, self.settings(id, server), stopped)
        };
        let level = Level { at: self.recorder().now(), server: id, level: settings.node.level };
        self.recorder().add(|history| history.levels.push(level));
        if life > 1 {
            self.shared.handle.restart(node);
        }
        if let Some(node) = self.shared.handle.get_node(node) {
            node.spawn(live(self.clone(), id, life, settings, stopped));
        }
        self.recorder().condition(Condition::Up(Machine::Server(id)));
        info!(server = id, life, "boots");
        true
    }

    /// Pauses all tasks of a server. Messages to the server are queued meanwhile. Returns false if
    /// the server is down or already paused.
    pub fn pause(&self, id: u64) -> bool {
        self.set_paused(id, true)
    }

    /// Resumes a server. Returns false if it wasn't paused.
    pub fn resume(&self, id: u64) -> bool {
        self.set_paused(id, false)
    }

    fn set_paused(&self, id: u64, paused: bool) -> bool {
        let mut inner = self.inner();
        let Some(node) = inner.machines.get(&Machine::Server(id)).copied() else { return false };
        let Some(server) = inner.servers.get_mut(&id).filter(|server| server.up && server.paused != paused) else {
            return false;
        };
        server.paused = paused;
        drop(inner);
        self.record_unready(id);
        self.halt(Machine::Server(id), node, paused);
        true
    }

    /// Pauses or resumes a client's machine. Returns false if there is no such machine.
    pub fn pause_client(&self, client: u32, paused: bool) -> bool {
        let machine = Machine::Client(client);
        let node = self.inner().machines.get(&machine).copied();
        node.map(|node| self.halt(machine, node, paused)).is_some()
    }

    #[must_use]
    pub fn is_client_on(&self, client: u32) -> bool {
        let node = self.inner().machines.get(&Machine::Client(client)).copied();
        node.is_some_and(|node| !self.shared.handle.is_exit(node))
    }

    /// Switches a client's machine off, or switches it on again with its state lost. Returns false
    /// if nothing changed.
    pub fn switch_client(&self, client: u32, on: bool) -> bool {
        let machine = Machine::Client(client);
        let Some(node) = self.inner().machines.get(&machine).copied() else { return false };
        if self.shared.handle.is_exit(node) != on {
            return false;
        }
        match on {
            true => self.shared.handle.restart(node),
            false => self.shared.handle.kill(node),
        }
        self.recorder().condition(if on { Condition::Up(machine) } else { Condition::Down(machine) });
        true
    }

    fn halt(&self, machine: Machine, node: NodeId, paused: bool) {
        match paused {
            true => self.shared.handle.pause(node),
            false => self.shared.handle.resume(node),
        }
        self.recorder().condition(if paused { Condition::Paused(machine) } else { Condition::Up(machine) });
    }

    /// Stops a server gracefully, and waits up to 30 s. Returns false if the server is down or
    /// paused.
    pub async fn stop(&self, id: u64) -> bool {
        let stop = self.server(id, |server| server.stop.take_if(|_| server.up && !server.paused));
        let Some(stop) = stop.flatten() else { return false };
        let (done, finished) = oneshot::channel();
        if stop.send(done).is_err() {
            return false;
        }
        let _ = tokio::time::timeout(Duration::from_secs(30), finished).await;
        true
    }

    /// Switches all machines off. Their tasks hold references to the world, so the world would
    /// otherwise never be freed.
    pub async fn end(&self) {
        let machines: Vec<_> = self.inner().machines.values().copied().collect();
        for node in machines {
            self.shared.handle.kill(node);
        }
        // Yield briefly, since madsim drops a killed machine's tasks only when they are next
        // scheduled.
        tokio::time::sleep(Duration::from_millis(1)).await;
        let servers = std::mem::take(&mut self.inner().servers);
        self.inner().listeners.clear();
        drop(servers);
    }

    /// Returns true if the server has left for good.
    #[must_use]
    pub fn is_retired(&self, id: u64) -> bool {
        self.inner().gone.contains(&id)
    }

    /// Kills a server for good. Returns false if it is unknown or already retired.
    pub fn retire(&self, id: u64) -> bool {
        let known = self.inner().servers.contains_key(&id);
        let first = known && self.inner().gone.insert(id);
        self.kill(id, Kept::Nothing);
        first
    }

    /// Kills a server, and replaces its disk by an empty one.
    pub fn lose_disk(&self, id: u64) {
        self.kill(id, Kept::Nothing);
        let disk = MemoryDisk::new();
        disk.set_sync_time(self.plan().sync_time);
        if let Some(server) = self.inner().servers.get_mut(&id) {
            server.disk = disk;
            (server.rotten, server.damaged, server.awaits_repair) = (false, false, false);
        }
        self.recorder().lost_disk(id);
    }

    /// Returns true if the server runs, and may vote and acknowledge entries.
    #[must_use]
    pub fn takes_part(&self, id: u64) -> bool {
        self.node(id).is_some_and(|node| node.status().waits_for.is_none())
    }

    /// Returns a running server's Raft node.
    #[must_use]
    pub fn node(&self, id: u64) -> Option<Node> {
        self.inner().servers.get(&id)?.node.clone()
    }

    /// Cleans up after a server has stopped.
    fn ended(&self, id: u64, failure: Option<String>) {
        let _held = self.server(id, |server| {
            (server.up, server.paused, server.stop, server.failure) = (false, false, None, failure);
            (server.service.take(), server.node.take(), server.replica.take())
        });
        let node = self.inner().machines.get(&Machine::Server(id)).copied();
        self.record_unready(id);
        self.recorder().condition(Condition::Down(Machine::Server(id)));
        if let Some(node) = node {
            self.shared.handle.kill(node);
        }
    }

    fn settings(&self, id: u64, server: &ServerMachine) -> Settings {
        let plan = self.plan();
        let place = match &plan.real_disks {
            Some(directory) => DataPlace::Directory(directory.join(format!("server-{id}"))),
            None => DataPlace::Memory(server.disk.clone()),
        };
        let name = if matches!(server.setup, Setup::Restored { .. }) { RESTORED } else { "simulated" };
        let mut settings = Settings::new(name, id, address(id, CLIENT_PORT), address(id, PEER_PORT), place);
        settings.join = server.join;
        settings.trusted_network = ringfence_server::config::TrustedNetwork::All;
        settings.members = (1..=u64::from(plan.servers)).map(member).collect();
        settings.node.heartbeat_ms = plan.heartbeat_ms;
        settings.node.election_timeout_ms_min = plan.election_timeout_ms_min;
        settings.node.election_timeout_ms_max = plan.election_timeout_ms_max;
        settings.node.snapshot_entries = plan.snapshot_entries;
        settings.node.snapshot_bytes = plan.snapshot_bytes;
        settings.node.keep_entries = plan.keep_entries;
        settings.node.leader_priority = u32::from(plan.preferred == id);
        settings.history_bytes = plan.limits.get(HISTORY_BYTES).map_or(settings.history_bytes, |bytes| *bytes as u64);
        settings.node.level = server.level;
        settings.node.self_repair = plan.repairs;
        settings.node.scrub_interval = Duration::from_secs(plan.repairs.into());
        settings.zookeeper.listen = plan.zookeeper.then(|| zookeeper_address(id));
        settings.zookeeper.linearizable_reads = plan.seed.is_multiple_of(3);
        settings.redis.listen = plan.redis.then(|| redis_address(id));
        server.setup.adjust(&mut settings);
        settings
    }
}

/// Runs a server on its own machine, from its start until it stops.
async fn live(world: World, id: u64, life: u32, settings: Settings, stop: oneshot::Receiver<oneshot::Sender<()>>) {
    if world.plan().real_disks.is_some() && !plant!(StartBeforeRelease) {
        // A restart only marks the old tasks as killed. Until madsim has dropped them, they hold
        // the lock on the database's file.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let replica = Replica::new();
    let is_foreign = world.inner().servers.get(&id).is_some_and(|server| server.setup != Setup::Member);
    replica.observe(match is_foreign {
        true => Arc::new(Unrecorded),
        false => Arc::new(ReplicaObserver {
            world: world.clone(),
            server: id,
            life,
            replica: Arc::downgrade(&replica),
            members: Default::default(),
        }),
    });
    let server = match Server::start_with(replica, settings).await {
        Ok(server) => server,
        Err(error) => return world.exited(id, Some(format!("it doesn't start: {error}"))),
    };
    world.register_serving(id, &server);
    world.follow_repair(id, server.node());
    if !server.node().awaits_repair() {
        world.record_accepted_disk(id);
    }
    let mut observers = pin!(async {
        tokio::select! {
            biased;
            () = watch_leadership(&world, id, &server), if !is_foreign => {}
            () = world.watch_health(id, &server, is_foreign) => {}
        }
    });
    tokio::select! {
        biased;
        failure = server.failed() => world.exited(id, Some(failure.message)),
        Ok(done) = stop => {
            world.record_unready(id);
            // The server may still lead, or begin to, while it announces its stop.
            join(server.stop(), select(server.service().stopping(), observers)).await;
            world.exited(id, None);
            let _ = done.send(());
        }
        () = &mut observers => {}
    }
}

/// Records each time that the server begins to lead.
async fn watch_leadership(world: &World, id: u64, server: &Server) {
    let mut seen = server.node().leadership();
    loop {
        let term = history::term(seen.term, id);
        if seen.is_me {
            assert!(!server.node().is_apart(), "server {id} leads before it takes part");
            world.recorder().begins_to_lead(id, term);
            if term > world.inner().led.0 {
                world.inner().led = (term, id);
                world.emit(id, Happening::Led);
            }
        }
        let now = server.node().leadership_changed(&seen).await;
        if seen.is_me {
            world.recorder().leads(id, term);
        }
        seen = now;
    }
}

impl World {
    /// Handles a server process that has exited. Its machine stays on, so unsynced writes survive.
    fn exited(&self, id: u64, failure: Option<String>) {
        info!(server = id, failure, "ended");
        if let Some(why) = &failure {
            let has_reason = |server: &mut ServerMachine| {
                server.excused || server.rotten || server.damaged || server.setup == Setup::FormerDisk
            };
            let excused = self.server(id, has_reason) == Some(true);
            let failure = Failure { at: self.recorder().now(), server: id, why: why.clone(), excused };
            self.recorder().add(|history| history.failures.push(failure));
        }
        if let Some(disk) = self.disk(id) {
            disk.end_process();
        }
        self.ended(id, failure);
    }
}
