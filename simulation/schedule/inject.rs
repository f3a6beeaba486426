//! Injects the faults of a schedule at their times, and records whether each had an effect.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use super::{
    Fault, Happening, Kept, Ms, Schedule, Timed, When, Whom,
    chance::Chance,
    damage::Damage,
    injection::Injection,
    links::{Link, around, between, cut_by},
    target::{Record, Target},
};
use crate::history::{ClientId, Machine, Server};

/// When the `leaderless` fault ends, the leader's links are repaired this much earlier than the
/// links between followers.
const LEADERS_HEAD_START: Ms = Ms(1000);

/// Runs the faults of a schedule. Dropping the injector stops the faults.
pub struct Injector<T: Target> {
    injection: Injection<T>,
    seed: u64,
}

impl<T: Target> Injector<T> {
    /// Starts injecting the schedule's faults.
    #[must_use]
    pub fn start(target: Arc<T>, schedule: &Schedule) -> Self {
        let injection = Injection { target, shared: Arc::default() };
        let mut triggered: BTreeMap<(Happening, u64), Vec<(Ms, Timed)>> = BTreeMap::new();
        for timed in schedule.faults.clone() {
            match timed.when {
                When::At(ms) => injection.spawn(timed, Ms(ms), None),
                When::On { happening, nth, delay_ms } => {
                    triggered.entry((happening, nth)).or_default().push((Ms(delay_ms), timed));
                }
            }
        }
        if !triggered.is_empty() {
            let listener = injection.clone();
            injection.keep(tokio::spawn(async move { listener.await_triggers(triggered).await }));
        }
        Self { injection, seed: schedule.seed }
    }

    #[must_use]
    pub fn target(&self) -> &T {
        &self.injection.target
    }

    /// Stops all faults, without repairing their damage.
    pub fn end(&self) {
        self.injection.shared.over.stop();
    }

    /// Waits until the tasks of all faults that were still in progress have finished.
    pub async fn settle(&self) {
        loop {
            let Some(task) = self.injection.tasks().pop() else { return };
            // A task fails only by a panic, which is already reported.
            drop(task.await);
        }
    }

    /// Repairs a majority of the voters and their links to clients. The other servers stay broken:
    /// cut off, or without power. Returns the repaired servers. Repairs everything if the current
    /// voters are unknown.
    pub async fn mend_core(&self) -> BTreeSet<Server> {
        let (injection, target) = (&self.injection, self.target());
        let mut chance = Chance::new(self.seed, "core");
        let all = target.servers();
        let Some((whole, voters)) = target.whole_voters() else {
            injection.mend_all(&all).await;
            return all.into_iter().collect();
        };
        let core: BTreeSet<Server> =
            chance.shuffled(whole.into_iter().collect()).into_iter().take(voters / 2 + 1).collect();
        injection.mend_all(&core.iter().copied().collect::<Vec<Server>>()).await;
        for server in all.into_iter().filter(|server| !core.contains(server)) {
            // Each server outside the majority either loses power, or keeps running in isolation.
            if chance.percent(50) || !target.can_cut() {
                target.kill(server, Kept::Nothing).await;
            } else {
                injection.cut(&around(&[Machine::Server(server)], &injection.machines())).await;
            }
        }
        core
    }

    /// Repairs the network, the clients and these servers.
    pub async fn mend(&self, servers: &[Server]) {
        self.injection.mend_all(servers).await;
    }

    pub async fn mend_all(&self) {
        self.injection.mend_all(&self.target().servers()).await;
    }
}

impl<T: Target> Drop for Injector<T> {
    fn drop(&mut self) {
        self.end();
        self.injection.tasks().drain(..).for_each(|task| task.abort());
    }
}

impl<T: Target> Injection<T> {
    fn spawn(&self, timed: Timed, after: Ms, there: Option<Server>) {
        let injection = self.clone();
        self.keep(tokio::spawn(async move {
            if after != Ms(0) {
                injection.sleep(after).await;
            }
            injection.inject(timed, there).await;
        }));
    }

    /// Waits for the events that trigger faults.
    async fn await_triggers(&self, mut triggered: BTreeMap<(Happening, u64), Vec<(Ms, Timed)>>) {
        let mut happens = self.target.on_happening();
        let mut counts: BTreeMap<Happening, u64> = BTreeMap::new();
        while let Some(Some((_, server, happening))) = self.shared.over.or(happens.recv()).await {
            let count = counts.entry(happening).or_default();
            *count += 1;
            for (delay, timed) in triggered.remove(&(happening, *count)).into_iter().flatten() {
                let fault = self.aimed(timed.fault, server as ClientId);
                self.spawn(Timed { fault, ..timed }, delay, Some(server));
            }
        }
    }

    /// Gives a fault that follows a client its victim and its duration.
    fn aimed(&self, fault: Fault, client: ClientId) -> Fault {
        let ms = |percent: u32| Ms(self.target.ttl_ms(client) * u64::from(percent) / 100);
        match fault {
            Fault::FrozenAfter { ttl_percent } => Fault::Frozen { client, ms: ms(ttl_percent) },
            Fault::StrandedAfter { ttl_percent } => Fault::Stranded { client, ms: ms(ttl_percent) },
            other => other,
        }
    }

    fn machines(&self) -> Vec<Machine> {
        let servers = self.target.servers().into_iter().map(Machine::Server);
        servers.chain(self.target.clients().into_iter().map(Machine::Client)).collect()
    }

    /// Resolves `whom` to a server, if one fits now.
    fn server(&self, whom: Whom, there: Option<Server>) -> Option<Server> {
        whom.among(&self.target.servers(), self.target.leader(), there)
    }

    /// Restarts a server after a fault, if `may_boot` allows it.
    pub async fn boot(&self, server: Server) {
        self.target.boot(server, || self.shared.damages.may_boot(server, self.over())).await;
    }

    pub(super) async fn boot_after(&self, server: Server, down: Ms) {
        self.sleep(down).await;
        self.boot(server).await;
    }

    async fn cut(&self, links: &[Link]) -> bool {
        let first = links.iter().copied().filter(|link| self.shared.damages.begins(Damage::Cut(*link)));
        self.target.set_links(&Vec::from_iter(first), false).await
    }

    async fn mend(&self, links: &[Link]) {
        if !self.over() {
            let last = links.iter().copied().filter(|link| self.shared.damages.ends(Damage::Cut(*link)));
            self.target.set_links(&Vec::from_iter(last), true).await;
        }
    }

    async fn inject(&self, timed: Timed, there: Option<Server>) {
        if self.over() {
            return;
        }
        self.target.begins(&timed, there);
        let what = format!("{} (fault {})", timed.fault.sentence(|whom| self.server(whom, there)), timed.id);
        let record = Record { recorder: self.target.recorder().clone(), kind: timed.fault.kind(), what };
        match &timed.fault {
            Fault::Late { ms, .. }
            | Fault::Shuffled { ms, .. }
            | Fault::Twice { ms, .. }
            | Fault::Lost { ms, .. }
            | Fault::Unanswered { ms, .. }
            | Fault::Severed { ms, .. }
            | Fault::Strayed { ms, .. }
            | Fault::Hanging { ms, .. } => self.messages(&timed, *ms, record).await,
            Fault::Swizzle { cut, mend, step_ms, ms } => self.swizzle((cut, mend), *step_ms, *ms, record).await,
            Fault::Frozen { client, ms } => self.pause(Machine::Client(*client), *ms, record).await,
            Fault::Off { client, down_ms } => {
                record.effective(self.target.switch_client(*client, false).await);
                self.sleep(*down_ms).await;
                self.target.switch_client(*client, true).await;
            }
            Fault::Leaderless { ms } => self.leaderless(*ms, record).await,
            Fault::Blackout { kept, down_ms } => self.blackout(*kept, *down_ms, record).await,
            Fault::Rolling { down_ms, gap_ms } => self.rolling(*down_ms, *gap_ms, record).await,
            fault => match cut_by(fault, &self.machines(), |whom| self.server(whom, there)) {
                Some((links, _)) if links.is_empty() => record.effective(false),
                Some((links, ms)) => {
                    let mut effect = self.effect(Some(&links), record).await;
                    effect.changed(self.cut(&links).await);
                    self.sleep(ms).await;
                    self.mend(&links).await;
                    effect.over(&*self.target).await;
                }
                None => self.on_server(fault, there, record).await,
            },
        }
    }

    /// Injects a fault that affects a single server, or a fault that only this kind of target
    /// supports.
    async fn on_server(&self, fault: &Fault, there: Option<Server>, record: Record) {
        let Some(whom) = fault.victim() else { return T::special(self, fault, None, record).await };
        let Some(id) = self.server(whom, there) else { return record.effective(false) };
        let target = &self.target;
        match *fault {
            Fault::Kill { kept, down_ms, .. } => {
                record.effective(target.kill(id, kept).await);
                self.boot_after(id, down_ms).await;
            }
            Fault::Stop { down_ms, .. } => {
                record.effective(target.stop(id).await);
                self.boot_after(id, down_ms).await;
            }
            Fault::Pause { ms, .. } => self.pause(Machine::Server(id), ms, record).await,
            Fault::Storm { times, kept, up_ms, down_ms, .. } => {
                record.effective(target.is_up(id));
                for _ in 0..times {
                    if self.over() {
                        return;
                    }
                    target.kill(id, kept).await;
                    self.boot_after(id, down_ms).await;
                    self.sleep(up_ms).await;
                }
            }
            Fault::Flap { up_ms, down_ms, ms, .. } => self.flap(id, (up_ms, down_ms), ms, record).await,
            Fault::Slow { by_ms, ms, .. } => {
                let slow = |slow: bool| target.slow_sends(id, slow.then(|| Duration::from_millis(by_ms.0)));
                self.apply_damage_for(Damage::SlowSends(id), ms, record, slow).await;
            }
            Fault::SlowSync { by_ms, ms, .. } => {
                let slow = |slow: bool| target.slow_syncs(id, slow.then(|| Duration::from_millis(by_ms.0)));
                self.apply_damage_for(Damage::SlowSyncs(id), ms, record, slow).await;
            }
            Fault::SlowApply { by_ms, ms, .. } => {
                let slow = |slow: bool| target.slow_applies(id, slow.then(|| Duration::from_millis(by_ms.0)));
                self.apply_damage_for(Damage::SlowApplies(id), ms, record, slow).await;
            }
            Fault::FailingSync { ms, .. } => {
                self.apply_damage_for(Damage::FailingSyncs(id), ms, record, |fail| target.fail_syncs(id, fail)).await;
                self.boot(id).await;
            }
            Fault::FullDisk { ms, .. } => {
                self.apply_damage_for(Damage::FullDisk(id), ms, record, |full| target.fill_disk(id, full)).await;
                self.boot(id).await;
            }
            Fault::Transfer { .. } => record.effective(target.transfer(id).await),
            _ => T::special(self, fault, Some(id), record).await,
        }
    }

    /// Keeps `damage` in place for the duration `ms`. Calls `set(true)` to cause the damage, unless
    /// another fault has already caused it. Calls `set(false)` to repair the damage when the last
    /// such fault ends.
    async fn apply_damage_for<F>(&self, damage: Damage, ms: Ms, record: Record, set: impl Fn(bool) -> F + Send + Sync)
    where
        F: Future<Output = bool> + Send,
    {
        let first = self.shared.damages.begins(damage);
        record.effective(first && set(true).await);
        self.sleep(ms).await;
        if !self.over() && self.shared.damages.ends(damage) {
            set(false).await;
        }
    }

    async fn pause(&self, machine: Machine, ms: Ms, record: Record) {
        self.apply_damage_for(Damage::Paused(machine), ms, record, |paused| self.target.pause(machine, paused)).await;
    }

    async fn messages(&self, timed: &Timed, ms: Ms, record: Record) {
        let effect = self.effect(None, record).await;
        self.target.set_messages(&self.shared.damages.messages(timed.id, Some(&timed.fault))).await;
        self.sleep(ms).await;
        if !self.over() {
            self.target.set_messages(&self.shared.damages.messages(timed.id, None)).await;
        }
        effect.over(&*self.target).await;
    }

    async fn flap(&self, server: Server, (up, down): (Ms, Ms), ms: Ms, record: Record) {
        let others = self.target.servers().into_iter().filter(|other| *other != server).map(Machine::Server);
        let links = between(&[Machine::Server(server)], &others.collect::<Vec<_>>());
        let mut effect = self.effect(Some(&links), record).await;
        let mut passed = 0;
        while passed < ms.0 && !self.over() {
            effect.changed(self.cut(&links).await);
            self.sleep(down).await;
            self.mend(&links).await;
            self.sleep(up).await;
            passed += (up.0 + down.0).max(1);
        }
        effect.over(&*self.target).await;
    }

    async fn swizzle(&self, (cut, mend): (&[Server], &[Server]), step: Ms, ms: Ms, record: Record) {
        let all = self.machines();
        // Repair exactly the links that were cut, even if servers join or leave meanwhile.
        let links: BTreeMap<Server, Vec<Link>> =
            cut.iter().map(|server| (*server, around(&[Machine::Server(*server)], &all))).collect();
        let every: Vec<Link> = links.values().flatten().copied().collect();
        let mut effect = self.effect(Some(&every), record).await;
        for links in cut.iter().filter_map(|server| links.get(server)) {
            if !self.over() {
                effect.changed(self.cut(links).await);
                self.sleep(step).await;
            }
        }
        self.sleep(ms).await;
        for links in mend.iter().filter_map(|server| links.get(server)) {
            self.mend(links).await;
            self.sleep(step).await;
        }
        effect.over(&*self.target).await;
    }

    async fn leaderless(&self, ms: Ms, record: Record) {
        let servers: Vec<Machine> = self.target.servers().into_iter().map(Machine::Server).collect();
        let leader = self.target.leader().map(Machine::Server);
        let links = servers.iter().flat_map(|from| servers.iter().map(move |to| (*from, *to)));
        let (first, later): (Vec<Link>, Vec<Link>) =
            links.filter(|(from, to)| from != to).partition(|(from, to)| [Some(*from), Some(*to)].contains(&leader));
        record.effective(self.cut(&first).await | self.cut(&later).await);
        self.sleep(ms).await;
        self.mend(&first).await;
        self.sleep(LEADERS_HEAD_START).await;
        self.mend(&later).await;
    }

    async fn blackout(&self, kept: Kept, down: Ms, record: Record) {
        let servers = self.target.servers();
        record.effective(self.target.kill_all(kept).await);
        self.sleep(down).await;
        for server in servers {
            self.boot(server).await;
            self.sleep(Ms(down.0 / 8)).await;
        }
    }

    async fn rolling(&self, down: Ms, gap: Ms, record: Record) {
        let mut record = Some(record);
        let version = self.target.next_version();
        for server in self.target.servers() {
            if self.over() {
                return;
            }
            let stopped = self.target.stop(server).await;
            record.take().into_iter().for_each(|record| record.effective(stopped));
            self.target.upgrade(server, version);
            self.boot_after(server, down).await;
            self.sleep(gap).await;
        }
    }

    /// Repairs all links, ends all message faults, and resumes paused machines. Also repairs the
    /// disks of `servers`, and restarts any of them that are down but not permanently lost. The
    /// disks and processes of other servers stay as they are.
    async fn mend_all(&self, servers: &[Server]) {
        self.shared.over.stop();
        let paused = self.shared.damages.mend(servers);
        self.target.mend_network().await;
        for machine in paused {
            match machine {
                Machine::Server(server) if !servers.contains(&server) => {}
                machine => drop(self.target.pause(machine, false).await),
            }
        }
        for client in self.target.clients() {
            self.target.switch_client(client, true).await;
        }
        for server in servers {
            self.target.slow_syncs(*server, None).await;
            self.target.slow_applies(*server, None).await;
            self.target.fail_syncs(*server, false).await;
            self.target.fill_disk(*server, false).await;
            self.target.pause(Machine::Server(*server), false).await;
        }
        // Restart the servers only after the loop above has repaired all disks. Stopping a server
        // below takes time, and a fault that ends meanwhile may restart any server.
        for server in servers {
            // Finish an interrupted upgrade. Otherwise a server that isn't a member yet might be
            // unable to join, because the members use features that its version lacks.
            if let Some(version) = self.target.version_missed(*server) {
                self.target.stop(*server).await;
                self.target.upgrade(*server, version);
            }
            self.target.boot(*server, || true).await;
        }
    }

    async fn effect<'a>(&self, links: Option<&'a [Link]>, record: Record) -> Effect<'a> {
        Effect { record: Some(record), links, before: self.target.affected(links).await }
    }
}

/// Decides whether a link or message fault had an effect. If the target counts affected messages,
/// the fault must have affected at least one. Otherwise it is enough that the fault changed
/// something.
struct Effect<'a> {
    record: Option<Record>,
    links: Option<&'a [Link]>,
    before: Option<u64>,
}

impl Effect<'_> {
    fn changed(&mut self, changed: bool) {
        if self.before.is_none() {
            self.record.take().into_iter().for_each(|record| record.effective(changed));
        }
    }

    async fn over<T: Target>(self, target: &T) {
        if let (Some(record), Some(before)) = (self.record, self.before) {
            let after = target.affected(self.links).await.unwrap_or_default();
            record.affected(after.saturating_sub(before));
        }
    }
}

#[cfg(all(test, not(madsim)))]
#[path = "inject_tests.rs"]
mod tests;
