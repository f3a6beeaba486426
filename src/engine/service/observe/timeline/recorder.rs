//! The background tasks that fill the history.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use ringfence_consensus::Membership;
use ringfence_proto::peer::{Report, Takeover, TakeoverReason};
use ringfence_replica::{Stopping, blocking};
use tokio::time::{Instant, sleep, timeout};

use super::{
    load::{FINE_STEP, Latencies, Work},
    outages,
    reports::exchange,
    roster::MemberState,
    store::History,
    waiters::Waiters,
};
use crate::{
    calls::callers::Callers,
    cluster::{
        members::Members,
        status::{Account, id_of},
    },
    limits::STATUS_TIMEOUT,
    proposer::wall_ms,
};

/// The time between two polls of the other members. The status page refreshes at the same rate.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// The delay between a change of leader and the extra poll that follows it, so that the poll
/// doesn't slow the election down.
const SETTLE: Duration = Duration::from_millis(200);
/// The timeout for announcing this member's shutdown, so that a hung peer can't delay the shutdown
/// for long.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(300);
/// How often to check whether the lock history needs pruning. Even at the highest lock rate, the
/// history takes longer than this to fill.
const THIN_EVERY: Duration = Duration::from_millis(500);
/// The interval between measurements of the disk's size, which rarely changes.
const DISK_EVERY: Duration = Duration::from_secs(60);

/// Fills the history until the server stops.
pub async fn record(history: Arc<History>, account: Account, data_dir: Option<PathBuf>, stopping: Stopping) {
    let (takeovers, polls) = (record_takeovers(&history, &*account.node), Recorder::default().run(&history, &account));
    let outages = outages::detect(&history, &account);
    stopping
        .run(futures::future::join5(takeovers, polls, outages, thin(&history), measure_disk(&history, data_dir)))
        .await;
}

/// Tells the other members that this member is shutting down cleanly.
pub async fn announce_stop(callers: &Callers, node: &dyn Membership) {
    let history = &callers.anonymous().member().history;
    history.stopping.store(true, Ordering::Relaxed);
    exchange(history, node, ANNOUNCE_TIMEOUT).await;
}

async fn thin(history: &History) {
    loop {
        sleep(THIN_EVERY).await;
        if history.holds.needs_thinning() {
            let holds = history.holds.clone();
            // Ignore the error: `blocking` fails only when the runtime shuts down.
            let _ = blocking(move || holds.thin()).await;
        }
    }
}

async fn measure_disk(history: &History, data_dir: Option<PathBuf>) {
    while let Some(path) = data_dir.clone() {
        if let Ok(Ok(disk)) = blocking(move || rustix::fs::statvfs(&path)).await {
            history.disk_total_bytes.store(disk.f_blocks.saturating_mul(disk.f_frsize), Ordering::Relaxed);
        }
        sleep(DISK_EVERY).await;
    }
}

/// Records each raft election that this member wins. The other members learn of the win from this
/// member's reports.
async fn record_takeovers(history: &History, node: &dyn Membership) {
    let (mut seen, mut led_until, own_id) = (node.leadership(), None::<Instant>, node.status().id);
    let mut logged = None;
    loop {
        if seen.is_me {
            let led = led_until.map(|until| (own_id, until.elapsed()));
            let previous = node.leader_heard().into_iter().chain(led).min_by_key(|(_, silence)| *silence);
            let ((reason, pause), elected) = (cause(history, own_id, seen.term, previous), Instant::now());
            if logged.replace(seen.term) != Some(seen.term) {
                let (term, previous) = (seen.term, previous.map(|(id, _)| id));
                tracing::info!(term, previous, "this member takes over as leader: {}", in_words(reason));
            }
            // Writes resume once a quorum has answered the new leader.
            let has_quorum = pause.is_some() && node.read_index().await.is_ok();
            history.roster.lock().took_over(Takeover {
                term: seen.term,
                leader: own_id,
                previous: previous.map_or(0, |(id, _)| id),
                wall_ms: wall_ms(),
                reason: reason.into(),
                pause_ms: pause.filter(|_| has_quorum).map(|pause| (pause + elected.elapsed()).as_millis() as u64),
                ..Takeover::default()
            });
        }
        let next = node.leadership_changed(&seen).await;
        led_until = seen.is_me.then(Instant::now).or(led_until);
        seen = next;
    }
}

/// Returns why this member was elected, and for how long writes have paused so far.
fn cause(
    history: &History,
    own_id: u64,
    term: u64,
    previous: Option<(u64, Duration)>,
) -> (TakeoverReason, Option<Duration>) {
    let handover = history.handover.lock().filter(|(from, _)| from.saturating_add(1) == term);
    let roster = history.roster.lock();
    let Some((previous, silence)) = previous else {
        let is_first = roster.takeovers.range(..term).next().is_none();
        return (if is_first { TakeoverReason::Start } else { TakeoverReason::Unknown }, None);
    };
    let reason = match roster.members.get(&previous).and_then(|member| member.state()) {
        _ if previous == own_id => TakeoverReason::Reelected,
        Some(MemberState::Stopped) => TakeoverReason::Shutdown,
        _ if handover.is_some() => TakeoverReason::Handover,
        _ => TakeoverReason::Lost,
    };
    (reason, Some(handover.map_or(silence, |(_, began)| began.elapsed())))
}

fn in_words(reason: TakeoverReason) -> &'static str {
    match reason {
        TakeoverReason::Start => "the cluster starts",
        TakeoverReason::Unknown => "it has heard no leader since its start",
        TakeoverReason::Handover => "the previous leader handed over",
        TakeoverReason::Shutdown => "the previous leader was shut down",
        TakeoverReason::Lost => "the previous leader's messages stopped",
        TakeoverReason::Reelected => "it was elected again",
    }
}

/// Polls the members, and aggregates their counters into load samples.
#[derive(Default)]
struct Recorder {
    /// The cluster's writes, reads and latencies since the last sample.
    work: Work,
    /// The latencies of each member's log syncs since the last sample.
    syncs: BTreeMap<u64, Latencies>,
    /// The reports that the last poll received.
    reports: BTreeMap<u64, Report>,
    /// The leader's revision at the last poll.
    revision: Option<u64>,
    was_caught_up: bool,
}

impl Recorder {
    async fn run(mut self, history: &Arc<History>, account: &Account) {
        let (node, mut step_began) = (account.node.clone(), Instant::now());
        loop {
            let (seen, began) = (node.leadership(), Instant::now());
            self.poll(history, account).await;
            if began - step_began >= FINE_STEP {
                self.sample(history, account, began - step_began).await;
                step_began = began;
            }
            let pause = POLL_EVERY.min(FINE_STEP.saturating_sub(step_began.elapsed()));
            if timeout(pause, node.leadership_changed(&seen)).await.is_ok() {
                sleep(SETTLE).await;
            }
        }
    }

    async fn poll(&mut self, history: &History, account: &Account) {
        let (members, wall_ms) = (Members::new(account.clone()), wall_ms());
        let reports = exchange(history, &*account.node, STATUS_TIMEOUT).await;
        let (statuses, own) = (members.recent_statuses(), account.node.status().id);
        account.clocks.compare(own, wall_ms..=crate::proposer::wall_ms(), &reports);
        let leader = statuses.iter().filter(|status| status.leader == id_of(status)).max_by_key(|status| status.term);
        self.count(leader.filter(|leader| leader.caught_up()).map(|leader| leader.revision), &reports);

        let mut roster = history.roster.lock();
        if let Some(leader) = leader {
            // Record the takeover here, because leaders that run an older version don't report it.
            roster.took_over(Takeover { term: leader.term, leader: leader.leader, wall_ms, ..Takeover::default() });
        }
        if let Some((term, motive)) = account.node.gave_way() {
            roster.gave_way(term, motive);
        }
        let listed: Vec<_> = members.all().iter().map(|member| member.id).collect();
        roster.list(wall_ms, &listed.iter().copied().chain([own]).collect::<Vec<_>>(), self.was_caught_up);
        self.was_caught_up = account.readiness.is_caught_up() && listed.contains(&own);
        for status in statuses {
            let id = id_of(&status);
            // The status of a member that has just restarted may still be its former process's.
            let processes = self.reports.get(&id).zip(reports.get(&id));
            if processes.is_none_or(|(before, now)| before.started_wall_ms == now.started_wall_ms) {
                roster.observe(wall_ms, id, status, reports.get(&id));
            }
        }
        self.reports = reports;
    }

    /// Adds the work done since the previous poll. If the previous poll got no counters, the work
    /// in that gap is left out, because it would show up as a false peak.
    fn count(&mut self, revision: Option<u64>, reports: &BTreeMap<u64, Report>) {
        self.work.writes += revision.zip(self.revision).map_or(0, |(now, before)| now.saturating_sub(before));
        self.revision = revision;
        for (id, now) in reports {
            let same_process = |before: &&Report| before.started_wall_ms == now.started_wall_ms;
            let Some(before) = self.reports.get(id).filter(same_process) else { continue };
            self.work.reads = self.work.reads.saturating_add(now.reads.saturating_sub(before.reads));
            self.work.commits.add(&now.commits, &before.commits);
            self.work.syncs.add(&now.syncs, &before.syncs);
            self.syncs.entry(*id).or_default().add(&now.syncs, &before.syncs);
        }
    }

    async fn sample(&mut self, history: &Arc<History>, account: &Account, time: Duration) {
        let (shared, replica) = (history.clone(), account.replica.clone());
        let waiters = blocking(move || {
            let (_, state) = replica.state();
            shared.elections.review(&state);
            Waiters::count(&state, &shared.elections.names())
        });
        let Ok(waiters) = waiters.await else { return };
        history.samples.lock().push(wall_ms(), &Work { time, ..std::mem::take(&mut self.work) }, waiters);
        let syncs = std::mem::take(&mut self.syncs);
        for (id, member) in &mut history.roster.lock().members {
            member.sync_p99_ms = syncs.get(id).and_then(Latencies::p99_ms).or(member.sync_p99_ms);
        }
    }
}
