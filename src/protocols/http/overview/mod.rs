//! The operators' overview: current problems with advice, the members, counts, the longest waits,
//! and the last hour's rates.
//!
//! The overview is cached for two seconds and shared by all requests, so that a hundred open pages
//! cost no more than one. Building it needs no leader.

mod findings;
mod nodes;
mod stuck_runs;
mod summary;
mod trouble;
mod wording;

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use ringfence_core::{ClaimView, query::QueueSummary};
use ringfence_proto::v1::MemberStatus;
use ringfence_service::{Service, longest_waits::LongestWaits, members::Members, proposer::wall_ms, status::id_of};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use self::{
    findings::{Finding, Onsets, long_wait, troubles},
    nodes::Node,
    summary::{Counts, Summaries, Summary},
    trouble::{Kind, Trouble},
};
use crate::{
    browse::lock::LockRow,
    shapes::{Claim, Cluster, Lock, Member},
};

/// The time for which a view is reused.
const VIEW_MAX_AGE: Duration = Duration::from_secs(2);
/// The list of waits is cached for this multiple of the time that it took to compute. That limits
/// its cost to 2 % of one CPU.
const WAITS_SHARE: u32 = 50;
/// The time between two checks for a leader.
const TICK: Duration = Duration::from_secs(1);
/// Ticks between two samples of the rates.
const SAMPLE_TICKS: u32 = 10;
/// The number of samples kept: one hour.
const SAMPLES: usize = 360;
/// The number of waits in a view.
const WAITS: usize = 100;

/// The overview.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct View {
    /// The time of this view, by this member's clock.
    taken_wall_ms: u64,
    /// When this member last had a leader. The overview's data may be as old as this time.
    led_wall_ms: u64,
    /// The start of the present leader's term, or the end of an outage in that term.
    leader_since_wall_ms: Option<u64>,
    /// The setting `cluster`.
    cluster_name: String,
    /// Whether this member's data is deleted when its process exits.
    temporary: bool,
    /// Whether `zk` and the keys below it are ZooKeeper's nodes, which only its clients write.
    zookeeper_tree: bool,
    /// The current problems, worst first. They include the stuck queues and saga runs that the
    /// caller may see.
    problems: Vec<Finding>,
    nodes: Vec<Node>,
    counts: Counts,
    /// The ten longest waits that the caller may see, not counting elections.
    queues: Vec<LockRow>,
    /// The problems in their short form, worst first.
    troubles: Vec<Trouble>,
    cluster: Cluster,
    /// Locks with waiters, the longest wait first; null if the caller may not list locks.
    waits: Option<Vec<Wait>>,
    rates: Rates,
}

/// A lock that somebody waits for.
#[derive(Clone, Debug, Serialize, JsonSchema)]
struct Wait {
    #[serde(flatten)]
    lock: Lock,
    /// The oldest waiter.
    longest: Claim,
    since_wall_ms: u64,
}

/// The number of changes and of log entries in each recent interval, oldest first.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
struct Rates {
    step_ms: u64,
    changes: VecDeque<u64>,
    entries: VecDeque<u64>,
}

/// The cached view and the cached list of waits, each with its expiry time.
#[derive(Default)]
struct Last {
    view: Option<(Instant, View)>,
    waits: LongestWaits,
    waits_until: Option<Instant>,
}

/// Builds and caches the overview.
pub struct Overview {
    members: Members,
    service: Service,
    last: tokio::sync::Mutex<Last>,
    rates: Mutex<Rates>,
    led_wall_ms: AtomicU64,
    onsets: Mutex<Onsets>,
    summaries: Summaries,
    cluster_name: String,
    temporary: bool,
}

impl Overview {
    /// Starts sampling the rates. Call this function inside the Tokio runtime.
    pub fn begin(service: &Service, members: &Members, cluster_name: String, temporary: bool) -> Arc<Self> {
        let rates = Rates { step_ms: (TICK * SAMPLE_TICKS).as_millis() as u64, ..Rates::default() };
        let overview = Arc::new(Self {
            members: members.clone(),
            service: service.clone(),
            last: tokio::sync::Mutex::default(),
            rates: Mutex::new(rates),
            led_wall_ms: AtomicU64::new(wall_ms()),
            onsets: Mutex::default(),
            summaries: Summaries::default(),
            cluster_name,
            temporary,
        });
        tokio::spawn(overview.clone().count());
        overview
    }

    async fn count(self: Arc<Self>) {
        let figures = || {
            let status = self.members.own_status();
            (status.revision, status.applied_index, status.caught_up())
        };
        let mut before = figures();
        for tick in 1_u32.. {
            tokio::select! {
                biased;
                () = self.service.stopping() => return,
                () = sleep(TICK) => {}
            }
            if self.members.own_status().leader > 0 {
                self.led_wall_ms.store(wall_ms(), Ordering::Relaxed);
            }
            if !tick.is_multiple_of(SAMPLE_TICKS) {
                continue;
            }
            let statuses: Vec<_> = self.service.roster().members.into_values().map(|member| member.status).collect();
            self.onsets.lock().update(&troubles(&statuses));
            let now = figures();
            // Don't count the entries that a starting member replays from disk.
            if before.2 {
                let mut rates = self.rates.lock();
                push(&mut rates.changes, now.0.saturating_sub(before.0));
                push(&mut rates.entries, now.1.saturating_sub(before.1));
            }
            before = now;
        }
    }

    /// The newest view, with the counts and waits that this caller may see.
    pub async fn view(&self, caller: &Service) -> View {
        // A member that isn't participating in the cluster has an empty or wrong state, so show
        // nothing from that state.
        if !self.members.own_status().waits_for.is_empty() {
            let mut view = self.newest(&mut *self.last.lock().await).await;
            view.problems.sort_by_key(|problem| (problem.severity, problem.kind));
            return View { waits: Some(Vec::new()), ..view };
        }
        let Summary { counts, queues, stuck } = self.summaries.of(caller).await.unwrap_or_default();
        let mut last = self.last.lock().await;
        let mut view = View { counts, queues, ..self.newest(&mut last).await };
        for problem in view.problems.iter_mut().filter(|problem| problem.kind == Kind::Memory) {
            problem.detail.extend(caller.largest_prefix().await.map(|largest| format!(" {largest}.")));
        }
        view.problems.extend(stuck);
        view.problems.sort_by_key(|problem| (problem.severity, problem.kind));
        let wait = |(queue, waiter): &(QueueSummary, ClaimView)| Wait {
            lock: queue.into(),
            longest: waiter.into(),
            since_wall_ms: waiter.claimed_wall_ms,
        };
        View { waits: last.waits.shown_to(caller).map(|waits| waits.iter().map(wait).collect()), ..view }
    }

    async fn newest(&self, last: &mut Last) -> View {
        if let Some((until, view)) = &last.view
            && Instant::now() < *until
        {
            return view.clone();
        }
        let (cluster, statuses) = cluster(&self.service, &self.members).await;
        if last.waits_until.is_none_or(|until| until <= Instant::now()) {
            let (service, begun) = (self.service.clone(), Instant::now());
            let found = tokio::task::spawn_blocking(move || LongestWaits::find(&service, WAITS));
            last.waits = found.await.unwrap_or_default();
            last.waits_until = Some(Instant::now() + begun.elapsed() * WAITS_SHARE);
        }
        let taken_wall_ms = wall_ms();
        let led_wall_ms = match cluster.leader {
            Some(_) => taken_wall_ms,
            None => self.led_wall_ms.load(Ordering::Relaxed),
        };
        let (mut troubles, roster) = (troubles(&statuses), self.service.roster());
        let mut onsets = self.onsets.lock();
        onsets.update(&troubles);
        let problems = troubles.iter().map(|it| onsets.explain(it, &statuses, &roster, led_wall_ms)).collect();
        troubles.extend(last.waits.since_wall_ms().and_then(|since_ms| long_wait(since_ms, taken_wall_ms)));
        troubles.sort();
        let rates = self.rates.lock().clone();
        let takeover = roster.takeovers.get(&cluster.term).filter(|takeover| Some(takeover.leader) == cluster.leader);
        let resumed_wall_ms = self.service.outages(0).last().map_or(0, |outage| outage.to_wall_ms);
        let view = View {
            taken_wall_ms,
            led_wall_ms,
            leader_since_wall_ms: takeover.map(|takeover| takeover.wall_ms.max(resumed_wall_ms)),
            cluster_name: self.cluster_name.clone(),
            temporary: self.temporary,
            zookeeper_tree: self.service.has_tree(),
            problems,
            nodes: nodes::nodes(
                cluster.leader,
                &statuses,
                &roster,
                &self.members.file_checks(),
                &self.members.leader_priorities(),
            ),
            counts: Counts::default(),
            queues: Vec::new(),
            troubles,
            cluster,
            waits: None,
            rates,
        };
        last.view = Some((Instant::now() + VIEW_MAX_AGE, view.clone()));
        view
    }
}

fn push(samples: &mut VecDeque<u64>, sample: u64) {
    if samples.len() == SAMPLES {
        samples.pop_front();
    }
    samples.push_back(sample);
}

/// Asks all members for their statuses, and returns a summary of the cluster together with those
/// statuses.
pub async fn cluster(service: &Service, members: &Members) -> (Cluster, Vec<MemberStatus>) {
    let statuses = members.statuses().await;
    let header = service.header(0);
    let leader = statuses.iter().find(|status| id_of(status) == header.member).map_or(0, |own| own.leader);
    let cluster = Cluster {
        leader: (leader > 0).then_some(leader),
        term: header.term,
        revision: header.revision,
        cluster_id: format!("{:016x}", header.cluster),
        answered_by: header.member,
        members: statuses.iter().map(Member::from).collect(),
        rescue: ringfence_proto::problems::rescue(&statuses),
    };
    (cluster, statuses)
}
