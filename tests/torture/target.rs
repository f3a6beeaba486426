//! Injects faults into real processes, their disks and clocks, and the network between them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::Result;
use ringfence_simulation::{
    history::{ClientId, Condition, Machine, Recorder, Server, Time},
    schedule::{Fault, Happening, Injection, Kept, Link, Record, Target},
    testbed::Processes,
};
use tokio::{sync::mpsc, task::JoinSet};

use crate::{
    control::{Control, Wanted as ControlFaults},
    disks::Disk,
    field::Field,
    firewall::{Dropped, Firewall, Wanted},
    net::{self, Host, LINK, Net},
};

/// The highest packet loss rate, in thousandths. Losing all packets would cut the link, which is a
/// separate fault.
const LOST_PERMILLE_MAX: u32 = 500;

/// The target of a round's faults. Clones share their state.
#[derive(Clone, Debug)]
pub struct ProcessTarget {
    field: Arc<Field>,
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    net: Option<(Net, Firewall)>,
    disks: BTreeMap<u64, Disk>,
    controls: BTreeMap<u64, Control>,
    wanted: Mutex<Wanted>,
    /// The servers whose outgoing traffic is slowed down.
    slow: Mutex<BTreeSet<Server>>,
}

impl ProcessTarget {
    /// Creates a target with no active faults. Without private networks, the target can't cut
    /// links.
    #[must_use]
    pub fn new(
        field: Arc<Field>,
        net: Option<Net>,
        disks: BTreeMap<u64, Disk>,
        controls: BTreeMap<u64, Control>,
    ) -> Self {
        let net = net.map(|net| (net.clone(), Firewall::new(net, field.servers.ids())));
        let inner = Inner { net, disks, controls, wanted: Mutex::default(), slow: Mutex::default() };
        Self { field, inner: Arc::new(inner) }
    }

    /// Packets that were dropped so far.
    pub async fn dropped(&self) -> Dropped {
        let Some((_, firewall)) = &self.inner.net else { return Dropped::default() };
        let dropped = firewall.dropped().await;
        self.must("firewall", dropped).unwrap_or_default()
    }

    fn wanted(&self) -> MutexGuard<'_, Wanted> {
        self.inner.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies the wanted rules to the firewall.
    async fn build(&self) {
        let Some((_, firewall)) = &self.inner.net else { return };
        let wanted = self.wanted().clone();
        let built = firewall.set(&wanted).await;
        self.must("firewall", built);
    }

    async fn shape(&self, server: Server, words: &[&str]) -> bool {
        let Some((net, _)) = &self.inner.net else { return false };
        let mut all = net.there(Host::Machine(Machine::Server(server)));
        all.extend(["tc", "qdisc"].iter().chain(words).map(|word| (*word).to_owned()));
        let run = move || net::run(&all.iter().map(String::as_str).collect::<Vec<_>>(), "");
        let shaped = tokio::task::spawn_blocking(run).await.map_err(anyhow::Error::from).and_then(|ran| ran);
        self.must("slow link", shaped).is_some()
    }

    /// Fills a disk to the last byte, or frees the space again. Returns whether that changed
    /// anything.
    fn set_full(&self, server: Server, full: bool) -> bool {
        let Some(disk) = self.inner.disks.get(&server).filter(|disk| disk.is_small()) else { return false };
        if full {
            self.field.servers.excuse(server);
            return self.must("disk", disk.fill()).is_some_and(|taken| taken > 0);
        }
        self.must("disk", disk.empty()).is_some()
    }

    /// Changes a server's control file. Returns true if the server has a control file and is
    /// running.
    fn control(&self, server: Server, change: impl FnOnce(&mut ControlFaults)) -> bool {
        let Some(control) = self.inner.controls.get(&server) else { return false };
        self.must("control", control.change(change)).is_some() && self.field.servers.is_up(server)
    }

    /// If injecting a fault has failed, records that as a test failure. Otherwise a round could
    /// pass only because its fault didn't happen.
    fn must<T>(&self, what: &'static str, done: Result<T>) -> Option<T> {
        done.inspect_err(|error| self.field.servers.broken(what, format!("{error:#}"))).ok()
    }
}

impl Target for ProcessTarget {
    fn recorder(&self) -> &Recorder {
        &self.field.recorder
    }

    fn servers(&self) -> Vec<Server> {
        self.field.servers.ids()
    }

    fn clients(&self) -> Vec<ClientId> {
        Processes::clients(&*self.field)
    }

    fn leader(&self) -> Option<Server> {
        self.field.leader()
    }

    fn is_up(&self, server: Server) -> bool {
        self.field.servers.is_up(server)
    }

    fn on_happening(&self) -> mpsc::UnboundedReceiver<(Time, Server, Happening)> {
        self.field.on_happening()
    }

    fn whole_voters(&self) -> Option<(BTreeSet<Server>, usize)> {
        let all = self.field.servers.ids();
        Some((all.iter().copied().collect(), all.len()))
    }

    fn can_cut(&self) -> bool {
        self.inner.net.is_some()
    }

    async fn set_links(&self, links: &[Link], whole: bool) -> bool {
        let changed: Vec<Link> = {
            let mut wanted = self.wanted();
            let mut change = |link: &Link| if whole { wanted.cut.remove(link) } else { wanted.cut.insert(*link) };
            links.iter().copied().filter(|link| change(link)).collect()
        };
        self.build().await;
        let condition = if whole { Condition::Mended } else { Condition::Cut };
        changed.iter().for_each(|(from, to)| self.field.recorder.condition(condition(*from, *to)));
        !changed.is_empty()
    }

    async fn set_messages(&self, faults: &[Fault]) {
        let lost = faults.iter().filter_map(|fault| match fault {
            Fault::Lost { of, permille, .. } => Some((*of, (*permille).min(LOST_PERMILLE_MAX))),
            _ => None,
        });
        self.wanted().lost = lost.collect();
        self.build().await;
    }

    async fn affected(&self, links: Option<&[Link]>) -> Option<u64> {
        let dropped = self.dropped().await;
        Some(links.map_or(dropped.lost, |links| dropped.on(links)))
    }

    async fn slow_sends(&self, server: Server, by: Option<Duration>) -> bool {
        let Some(by) = by else {
            self.inner.slow.lock().unwrap_or_else(PoisonError::into_inner).remove(&server);
            return self.shape(server, &["del", "dev", LINK, "root"]).await;
        };
        self.inner.slow.lock().unwrap_or_else(PoisonError::into_inner).insert(server);
        // Choose the bandwidth at which sending a full packet takes about the requested delay.
        let rate = format!("{}kbit", (12_000 / by.as_millis().max(1)).clamp(64, 4_000));
        let shape = ["replace", "dev", LINK, "root", "tbf", "rate", &rate, "burst", "3000", "latency", "2s"];
        self.shape(server, &shape).await
    }

    async fn mend_network(&self) {
        let cut: Vec<Link> = {
            let mut wanted = self.wanted();
            wanted.lost.clear();
            wanted.cut.iter().copied().collect()
        };
        self.set_links(&cut, true).await;
        let slow: Vec<Server> =
            self.inner.slow.lock().unwrap_or_else(PoisonError::into_inner).iter().copied().collect();
        for server in slow {
            self.slow_sends(server, None).await;
        }
    }

    async fn kill(&self, server: Server, _: Kept) -> bool {
        self.field.servers.kill(server).await
    }

    async fn kill_all(&self, _: Kept) -> bool {
        let mut killed = JoinSet::new();
        for server in self.field.servers.ids() {
            let servers = self.field.servers.clone();
            killed.spawn(async move { servers.kill(server).await });
        }
        killed.join_all().await.into_iter().any(|killed| killed)
    }

    async fn stop(&self, server: Server) -> bool {
        self.field.servers.stop(server).await
    }

    async fn boot(&self, server: Server, may: impl FnOnce() -> bool + Send) {
        self.field.servers.boot(server, may).await;
    }

    async fn pause(&self, machine: Machine, paused: bool) -> bool {
        let client = match (machine, paused) {
            (Machine::Server(server), true) => return self.field.servers.pause(server).await,
            (Machine::Server(server), false) => return self.field.servers.resume(server).await,
            (Machine::Client(number), _) => self.field.clients.get(&number),
        };
        let Some(client) = client else { return false };
        let changed = if paused { client.freeze() } else { client.thaw() };
        if changed {
            let condition = if paused { Condition::Paused } else { Condition::Up };
            self.field.recorder.condition(condition(machine));
        }
        changed
    }

    async fn slow_syncs(&self, server: Server, by: Option<Duration>) -> bool {
        let longer_us = i64::try_from(by.unwrap_or_default().as_micros()).unwrap_or(i64::MAX);
        self.control(server, |faults| faults.delay_us = longer_us)
    }

    async fn fail_syncs(&self, server: Server, fail: bool) -> bool {
        if fail && self.inner.controls.contains_key(&server) {
            self.field.servers.excuse(server);
        }
        self.control(server, |faults| faults.fails = fail)
    }

    async fn fill_disk(&self, server: Server, full: bool) -> bool {
        let (up, target) = (self.field.servers.is_up(server), self.clone());
        let changed = tokio::task::spawn_blocking(move || target.set_full(server, full)).await.unwrap_or_default();
        up && changed
    }

    /// Transfers leadership through any server that answers.
    async fn transfer(&self, to: Server) -> bool {
        let field = self.field.clone();
        let before = field.leader();
        let endpoints = field.servers.endpoints();
        let work = field.watcher.handle().spawn(async move {
            let client = ringfence_client::Client::builder(endpoints.into_values()).deadline(Duration::from_secs(5));
            client.build().ok()?.cluster().transfer_leader(Some(to)).await.ok()
        });
        work.await.ok().flatten().is_some_and(|leader| leader == to && before != Some(to))
    }

    async fn special(injection: &Injection<Self>, fault: &Fault, _: Option<Server>, record: Record) {
        record.effective(match fault {
            // A real clock's rate can't be changed here. Instead, shift the wall clock forward or
            // back, treating `ppm` as a number of seconds.
            Fault::Clock { node: Machine::Server(server), ppm } => {
                injection.target.control(*server, |faults| faults.ahead_ms = ppm * 1000)
            }
            _ => false,
        });
    }
}
