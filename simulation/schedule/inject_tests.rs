//! Tests of the injector against a fake target.

use std::sync::Mutex;

use super::*;
use crate::history::{ClientId, Recorder, Time};

/// A fake target with three servers and a client. It tracks the damage that faults have done.
#[derive(Default)]
struct FakeTarget {
    recorder: Option<Recorder>,
    broken: Mutex<BTreeSet<String>>,
    down: Mutex<BTreeSet<Server>>,
}

impl FakeTarget {
    fn new() -> Arc<Self> {
        Arc::new(Self { recorder: Some(Recorder::new(|| 0)), ..Self::default() })
    }

    fn set(&self, what: String, broken: bool) -> bool {
        let mut all = self.broken.lock().unwrap();
        if broken { all.insert(what) } else { all.remove(&what) }
    }

    fn broken(&self) -> Vec<String> {
        self.broken.lock().unwrap().iter().cloned().collect()
    }

    fn effects(&self) -> BTreeMap<&'static str, bool> {
        self.recorder().read(|history| history.faults.iter().map(|fault| (fault.kind, fault.effective)).collect())
    }
}

impl Target for FakeTarget {
    fn recorder(&self) -> &Recorder {
        self.recorder.as_ref().unwrap()
    }
    fn servers(&self) -> Vec<Server> {
        vec![1, 2, 3]
    }
    fn clients(&self) -> Vec<ClientId> {
        vec![1]
    }
    fn leader(&self) -> Option<Server> {
        Some(1)
    }
    fn is_up(&self, server: Server) -> bool {
        !self.down.lock().unwrap().contains(&server)
    }
    fn on_happening(&self) -> tokio::sync::mpsc::UnboundedReceiver<(Time, Server, Happening)> {
        tokio::sync::mpsc::unbounded_channel().1
    }
    fn whole_voters(&self) -> Option<(BTreeSet<Server>, usize)> {
        Some(([1, 2, 3].into(), 3))
    }
    fn can_cut(&self) -> bool {
        false
    }
    async fn set_links(&self, links: &[Link], whole: bool) -> bool {
        links.iter().filter(|link| self.set(format!("{link:?}"), !whole)).count() > 0
    }
    async fn set_messages(&self, faults: &[Fault]) {
        self.set("messages".to_owned(), !faults.is_empty());
    }
    async fn affected(&self, links: Option<&[Link]>) -> Option<u64> {
        links.is_none().then_some(0)
    }
    async fn slow_sends(&self, server: Server, by: Option<Duration>) -> bool {
        self.set(format!("sends of {server}"), by.is_some())
    }
    async fn mend_network(&self) {
        self.broken.lock().unwrap().retain(|what| what.starts_with("pause") || what.starts_with("disk"));
    }
    async fn kill(&self, server: Server, _: Kept) -> bool {
        self.down.lock().unwrap().insert(server)
    }
    async fn kill_all(&self, _: Kept) -> bool {
        self.down.lock().unwrap().extend([1, 2, 3]);
        true
    }
    async fn stop(&self, server: Server) -> bool {
        self.kill(server, Kept::All).await
    }
    async fn boot(&self, server: Server, may: impl FnOnce() -> bool + Send) {
        if may() {
            self.down.lock().unwrap().remove(&server);
        }
    }
    async fn pause(&self, machine: Machine, paused: bool) -> bool {
        self.set(format!("pause of {machine:?}"), paused)
    }
    async fn slow_syncs(&self, server: Server, by: Option<Duration>) -> bool {
        self.set(format!("disk {server}: slow"), by.is_some())
    }
    async fn fail_syncs(&self, server: Server, fail: bool) -> bool {
        self.set(format!("disk {server}: fails"), fail)
    }
    async fn fill_disk(&self, server: Server, full: bool) -> bool {
        self.set(format!("disk {server}: full"), full)
    }
    async fn transfer(&self, _: Server) -> bool {
        true
    }
    async fn special(_: &Injection<Self>, _: &Fault, _: Option<Server>, record: Record) {
        record.effective(false);
    }
}

/// An hour in milliseconds. A fault of this length lasts until the test ends all faults.
const HOUR: &str = "3600000";

fn schedule(faults: &[&str]) -> Schedule {
    let mut schedule = Schedule::quiet(1, crate::schedule::Profile::Default);
    for (id, fault) in (1..).zip(faults) {
        let text = format!("{id} at 0 {fault}");
        schedule.faults.push(text.parse().unwrap_or_else(|why| panic!("{text}: {why}")));
    }
    schedule
}

/// Waits until the condition holds.
async fn until(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(120), wait).await.expect("the condition holds");
}

#[tokio::test]
async fn damage_outlasts_a_short_fault_while_another_needs_it() {
    let target = FakeTarget::new();
    let faults = schedule(&[&format!("pause whom=2 ms={HOUR}"), "pause whom=2 ms=0", "full-disk whom=3 ms=0"]);
    let injector = Injector::start(target.clone(), &faults);
    until(|| target.effects().len() == 2 && target.broken().len() == 1).await;
    assert_eq!(target.broken(), ["pause of Server(2)"]);
    injector.end();
    injector.settle().await;
    assert_eq!(target.broken(), ["pause of Server(2)"], "after the end of the faults, no fault repairs its own damage");
    injector.mend_all().await;
    assert_eq!(target.broken(), [""; 0]);
}

#[tokio::test]
async fn a_majority_is_mended_and_the_rest_stays_down() {
    let target = FakeTarget::new();
    let injector = Injector::start(target.clone(), &schedule(&[&format!("blackout kept=all down_ms={HOUR}")]));
    until(|| target.effects().contains_key("blackout")).await;
    injector.end();
    injector.settle().await;
    assert_eq!(target.down.lock().unwrap().len(), 3, "no server is started after the end of the faults");
    let core = injector.mend_core().await;
    assert_eq!((core.len(), target.down.lock().unwrap().len()), (2, 1));
    assert!(core.iter().all(|server| target.is_up(*server)));
    injector.mend_all().await;
    assert_eq!(target.down.lock().unwrap().len(), 0);
}

#[tokio::test]
async fn effects_are_recorded_once() {
    let target = FakeTarget::new();
    let lost = format!("lost of=both permille=100 ms={HOUR}");
    let alone = format!("alone whom=leader clients=none ms={HOUR}");
    let injector = Injector::start(target.clone(), &schedule(&[&lost, &alone, "alone whom=9 clients=none ms=1"]));
    until(|| target.recorder().read(|history| history.faults.len()) == 2).await;
    injector.end();
    injector.settle().await;
    let mut effects = target
        .recorder()
        .read(|history| history.faults.iter().map(|fault| (fault.kind, fault.effective)).collect::<Vec<_>>());
    effects.sort_unstable();
    // The `lost` fault affected no message. The injector knows and records that only when the fault
    // ends.
    assert_eq!(effects, [("alone", false), ("alone", true), ("lost", false)]);
}
