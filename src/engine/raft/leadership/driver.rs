//! The one task of leadership. It runs the survey, steps the policy, and carries out the decisions.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use openraft::ServerState;
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_consensus::{AlarmKind, REMOVED, explain};
#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_proto::peer::Motive;

use super::{
    elections::{Elections, followed},
    eligibility::Eligibility,
    policy::{Contact, Decisions, Own, Policy},
    survey::Survey,
    timeouts::Timeouts,
};
use crate::{
    admin::Administrator,
    alarms::{Alarms, alarm},
    handle::{matched, membership},
    network::leader_contact::Isolation,
    runtime::Runtime,
    types::LogId,
};

/// The parts of a member on which the policy's decisions act.
pub struct Driver {
    pub administrator: Administrator,
    pub eligibility: Arc<Eligibility>,
    pub alarms: Alarms,
    pub timeouts: Timeouts,
}

impl Driver {
    /// Runs until the member stops.
    pub async fn run(self, mut elections: Elections) {
        let (Administrator { raft, pool, stopping, .. }, timeouts) = (&self.administrator, self.timeouts);
        let table = &self.eligibility.table;
        let (mut policy, mut survey) =
            (Policy::new(Instant::now(), timeouts), Survey::new(pool.clone(), timeouts, table.clone()));
        let mut data = raft.data_metrics();
        let (mut was, mut decided) = (Own::default(), Decisions::default());
        let mut handing_over = FuturesUnordered::new();
        let mut sign = None;
        loop {
            // Register for changes before reading the state, so that none is missed.
            let mut changed = pin!(self.eligibility.changed());
            drop(data.borrow_and_update());
            let until_forgotten = self.eligibility.heard.expire(timeouts.election);
            let (now, own) = (Instant::now(), self.own());
            let decisions = policy.step(now, &own, &table.lock(), sign.take());
            elections.carry_out(now, &own, &decisions);
            self.follow_disk(&was, &own);
            self.carry_out(&own, &decided, &decisions);
            if let Some((motive, to)) = decisions.hands_over.filter(|_| handing_over.is_empty()) {
                handing_over.push(self.hand_over(motive, to));
            }
            if own.leader != was.leader {
                survey.refresh();
                handing_over.clear();
            }
            let members = membership(raft);
            let pause = |id: &u64| decisions.ask.get(id).copied().unwrap_or(timeouts.ask_calmly);
            let peers = members.nodes().filter(|(id, _)| **id != own.id).map(|(id, at)| (*id, &*at.peer, pause(id)));
            let until_asking = survey.ask(now, &peers.collect::<Vec<_>>());
            let is_urgent = decisions.next == Some(Duration::ZERO);
            let next = decisions.next.filter(|_| !is_urgent).unwrap_or(Duration::MAX);
            (was, decided) = (own, decisions);
            tokio::select! {
                biased;
                () = stopping.wait() => return,
                noticed = elections.next_sign(timeouts) => sign = noticed,
                () = survey.enter_next() => {}
                Some(()) = handing_over.next() => {}
                () = &mut changed => {}
                changed = data.changed(), if is_urgent => if changed.is_err() { return },
                () = Runtime::sleep(timeouts.tick.min(next).min(until_asking).min(until_forgotten)) => {}
            }
        }
    }

    fn own(&self) -> Own {
        let Administrator { raft, pool, .. } = &self.administrator;
        let (server, data) = (raft.server_metrics().borrow_watched().clone(), raft.data_metrics());
        let (leads, members) = (server.state == ServerState::Leader, &server.membership_config);
        let leader =
            server.current_leader.filter(|id| if *id == server.id { leads } else { self.eligibility.heard.hears(*id) });
        let heard =
            self.eligibility.heard.silence().filter(|(last, _)| Some(*last) == leader).map(|(_, silence)| silence);
        let (data, index) = (data.borrow_watched(), |id: Option<LogId>| id.map_or(0, |id| id.index));
        let follows = followed(raft);
        Own {
            id: server.id,
            term: server.vote.leader_id.term,
            priority: self.eligibility.priority,
            leader,
            silence: if leads { data.last_quorum_acked.map(|acked| acked.elapsed()) } else { heard },
            follows,
            last_heard: follows.and_then(|leader| self.eligibility.heard.silence_of(leader.node_id)),
            may_elect: raft.runtime_config().is_elect_enabled(),
            voters: members.membership().get_joint_config().clone(),
            configuration: index(*members.log_id()),
            is_member: members.get_node(&server.id).is_some(),
            last: index(data.last_log),
            committed: index(data.local_committed),
            applied: index(data.last_applied),
            matched: matched(&data),
            sending: pool.traffic().sending(),
            disk: self.eligibility.disk(),
        }
    }

    fn follow_disk(&self, was: &Own, own: &Own) {
        self.eligibility.review();
        if own.disk.is_unsteady && !was.disk.is_unsteady {
            // Only messages that arrive after the stall began name a leader that raft doesn't know.
            self.eligibility.heard.forget();
        }
        if was.disk.has_lost_log != own.disk.has_lost_log {
            self.eligibility.announce();
        }
        if was.disk.is_full && !own.disk.is_full {
            // The full disk may have postponed a snapshot. A stalled raft mustn't hold this task
            // up.
            let raft = self.administrator.raft.clone();
            Runtime::spawn(async move { drop(raft.trigger().snapshot().await) });
        }
    }

    fn carry_out(&self, own: &Own, before: &Decisions, decisions: &Decisions) {
        self.eligibility.time_outage(decisions.contact == Contact::Lost || decisions.isolation.is_some());
        if decisions.contact != before.contact {
            log_contact(decisions.contact);
            self.eligibility.set_contact(decisions.contact);
        }
        self.eligibility.stops_clock.store(decisions.stops_clock, Ordering::Relaxed);
        self.isolate(decisions.isolation);
        if decisions.falls_silent != before.falls_silent {
            let resignation = self.administrator.pool.resignation();
            resignation.set_muted(decisions.falls_silent.is_some());
            if let Some(motive) = decisions.falls_silent {
                // A leader without a majority has said so, and falls silent again and again.
                if motive == Motive::NoCommits {
                    let drops_large = self.eligibility.table.lock().links().iter().any(|link| link.drops_large);
                    tracing::warn!(drops_large, "this leader's entries reach no majority, so it lets the others elect");
                }
                resignation.set_motive(Some((own.term, motive)));
            } else if own.leader == Some(own.id) && decisions.contact == Contact::Answering {
                resignation.set_motive(None);
            }
        }
        match decisions.standstill {
            _ if decisions.standstill == before.standstill => {}
            None => self.alarms.clear(AlarmKind::NothingCommits, own.id),
            Some((applied, last)) => {
                let message = format!(
                    "this member stands still at entry {applied} of the leader's {last}. Unless it is receiving a \
                     snapshot, check the members' disks, and that large packets pass between the members (MTU)"
                );
                self.alarms.raise(own.id, alarm(AlarmKind::NothingCommits, message));
            }
        }
    }

    fn hand_over(&self, motive: Motive, to: u64) -> BoxFuture<'_, ()> {
        let handing_over = async move {
            match self.administrator.transfer(to, motive).await {
                // A leader with a bad disk keeps trying, and has logged the disk's state.
                Err(error) if to != 0 => {
                    tracing::warn!(to, reason = explain(motive), %error, "leadership isn't handed over")
                }
                _ => {}
            }
        };
        handing_over.boxed()
    }

    fn isolate(&self, isolation: Option<Isolation>) {
        #[cfg(madsim)]
        plant!(MutedFollowerStaysReady if matches!(isolation, Some(Isolation::Unreachable(_))) => return);
        #[cfg(madsim)]
        plant!(MinorityFollowerStaysReady if matches!(isolation, Some(Isolation::InMinorityWith(_))) => return);
        if !self.eligibility.heard.isolate(isolation) {
            return;
        }
        match isolation {
            None => tracing::info!("this member reaches its cluster again"),
            Some(Isolation::Unheard) => {
                tracing::warn!("this member hears no leader: it refuses writes and fresh reads until it does");
            }
            Some(Isolation::Unreachable(leader)) => tracing::warn!(
                leader,
                "this member hears its leader but can't connect to the leader's peer port: it refuses writes and \
                 fresh reads until it can"
            ),
            Some(Isolation::InMinorityWith(leader)) => tracing::warn!(
                leader,
                "this member's leader has lost its majority: the member refuses writes and fresh reads until it \
                 has a leader with a majority"
            ),
            Some(Isolation::Removed) => tracing::warn!("{REMOVED}"),
        }
    }
}

fn log_contact(contact: Contact) {
    match contact {
        Contact::Answering => {}
        Contact::Late => {
            tracing::warn!("a majority follows this leader, but its answers to heartbeats and entries are late");
        }
        Contact::Lost => {
            tracing::warn!("no majority answers this leader any more: it refuses requests until one does");
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::QUORUM_LOST);
        }
    }
}
