//! Keeps all of a client's sessions alive, over one stream.
//!
//! A session's next renewal is due one period of its lease after the previous one was sent.
//! Renewals that are due at about the same time share one message. Each message has a deadline for
//! its answer, because a stream can stall without breaking. If the stream breaks or an answer is
//! overdue, the renewer switches to the next member at once. It resends all unacknowledged renewals
//! there, and records their new send time. An overdue stream stays open, and its answers still
//! count, so that a cluster that is merely slow costs no session.
//!
//! When the client moves to another cluster, all renewals become due immediately.
//!
//! `Session::renew` makes that session's renewal due immediately. The call returns when the cluster
//! has acknowledged a renewal that was sent after the call began.

use std::{collections::BTreeMap, future::ready, sync::Arc, time::Duration};

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream, SelectAll},
};
use ringfence_proto::v1;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use super::{
    cleanup::Cleanup,
    commands::{Commands, RenewerCommand},
    lease::{Lease, drift_allowance},
    loss::Loss,
    schedule::Schedule,
};
use crate::{
    call::{Backoff, Dispatcher, Moment, Origin, SessionId, Subject, Toward, Trouble, Verdict, caught, classify},
    wire::Address,
};

/// The protocol's limit for sessions in one renewal message.
const SESSIONS_PER_MESSAGE_MAX: usize = 1000;
/// The lower and upper bound of a renewal's timeout. Within these bounds, the timeout is a third of
/// the smallest TTL in the message.
const ANSWER_TIME_MIN: Duration = Duration::from_millis(150);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);
/// The upper bound behind a proxy or a balancer, where each new stream may meet the same hung
/// member.
const INDIRECT_ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
/// An overdue stream stays open at most this long, which bounds their number in an outage.
const LATENESS_MAX: Duration = Duration::from_secs(30);
/// By default, a holder that is blocked for this many TTLs counts as hung.
const BLOCKED_TTLS_MAX: u32 = 6;

type Requests = mpsc::Sender<v1::SessionRenewRequest>;
type Answers = BoxStream<'static, Result<v1::SessionRenewResponse, Status>>;

struct RenewedLease {
    lease: Arc<Lease>,
    /// The callers that wait for the next renewal, each with the number of the last message before
    /// its call.
    waiting: Vec<(u64, oneshot::Sender<()>)>,
}

/// A message that waits for its answer.
struct Pending {
    sent: Moment,
    answer_by: Instant,
    ids: Vec<SessionId>,
}

pub(crate) struct Renewer {
    dispatcher: Arc<Dispatcher>,
    commands: Commands,
    cleanups: mpsc::WeakUnboundedSender<Cleanup>,
    max_blocking: Option<Duration>,
    leases: BTreeMap<SessionId, RenewedLease>,
    /// Has the same sessions as `leases`.
    schedule: Schedule,
    pending: BTreeMap<u64, Pending>,
    /// The answers of overdue streams, each with its member and the time of its request.
    late: SelectAll<BoxStream<'static, (Address, Moment, v1::SessionRenewResponse)>>,
    messages: u64,
    tried: Vec<Address>,
    backoff: Backoff,
}

/// Why renewals on a stream end.
enum StreamEnd {
    /// All clones of the client are gone.
    Ended,
    /// There is nothing to renew.
    Idle,
    /// The client has moved to another cluster.
    Moved,
    Broken(Trouble),
}

impl Renewer {
    pub(super) fn new(
        dispatcher: Arc<Dispatcher>,
        commands: Commands,
        cleanups: mpsc::WeakUnboundedSender<Cleanup>,
        max_blocking: Option<Duration>,
    ) -> Self {
        let backoff = Backoff::new(&dispatcher.retry);
        Self {
            dispatcher,
            commands,
            cleanups,
            max_blocking,
            leases: BTreeMap::new(),
            schedule: Schedule::default(),
            pending: BTreeMap::new(),
            late: SelectAll::new(),
            messages: 0,
            tried: Vec::new(),
            backoff,
        }
    }

    /// Renews sessions until the client is gone. Starts over after a panic.
    pub(crate) async fn run(mut self) {
        while caught(self.renew_all()).await.is_err() {
            sleep(self.backoff.pause()).await;
            self.renew_now();
        }
    }

    fn renew_now(&mut self) {
        self.late.clear();
        self.tried.clear();
        self.pending.clear();
        self.leases.keys().for_each(|id| self.schedule.set(*id, Instant::now()));
    }

    async fn renew_all(&mut self) {
        loop {
            if self.leases.is_empty() {
                self.late.clear();
                match self.commands.next_batch().await {
                    Some(batch) => self.handle_all(batch),
                    None => return,
                }
                continue;
            }
            let Some(address) = self.next_member().await else {
                continue;
            };
            match self.serve(&address).await {
                StreamEnd::Ended => return,
                StreamEnd::Idle => {}
                StreamEnd::Moved => self.renew_now(),
                StreamEnd::Broken(trouble) => {
                    tracing::debug!(%address, message = %trouble.message, "renewals move to another member");
                    self.dispatcher.failed(&address, &trouble);
                    self.tried.push(address);
                }
            }
            self.send_again();
        }
    }

    /// Picks the member for the next renewal. If all members have been tried since the last pause,
    /// this pauses and returns `None`.
    async fn next_member(&mut self) -> Option<Address> {
        let next = self.dispatcher.pick(Toward::Leader, &self.tried);
        if next.is_none() {
            self.tried.clear();
            let patience = self.leases.values().filter_map(|entry| Some(entry.lease.patience()? / 2));
            sleep(patience.fold(self.backoff.pause(), Duration::min)).await;
        }
        next
    }

    /// Makes all unacknowledged renewals due now.
    fn send_again(&mut self) {
        let now = Instant::now();
        for pending in std::mem::take(&mut self.pending).into_values() {
            for id in pending.ids.into_iter().filter(|id| self.leases.contains_key(id)) {
                self.schedule.set(id, now);
            }
        }
    }

    fn handle_all(&mut self, batch: Vec<RenewerCommand>) {
        batch.into_iter().for_each(|command| self.handle(command));
    }

    fn handle(&mut self, command: RenewerCommand) {
        match command {
            RenewerCommand::Begin(lease) => {
                self.schedule.set(lease.id, next_renewal(&lease));
                self.leases.insert(lease.id, RenewedLease { lease, waiting: Vec::new() });
            }
            RenewerCommand::Renew(id, waiter) => {
                if let Some(entry) = self.leases.get_mut(&id) {
                    self.schedule.set(id, Instant::now());
                    entry.waiting.push((self.messages, waiter));
                }
            }
            RenewerCommand::Hasten(id) => {
                let due = self.leases.get(&id).map(|entry| next_renewal(&entry.lease));
                if let Some(due) = due.filter(|due| !self.schedule.is_due(id, *due)) {
                    self.schedule.set(id, due);
                }
            }
            RenewerCommand::Stop(id) => {
                self.leases.remove(&id);
                self.schedule.remove(id);
            }
        }
    }

    /// Sends renewals to this member over one stream, until the stream fails or is no longer
    /// needed.
    async fn serve(&mut self, address: &Address) -> StreamEnd {
        // While nothing is due, handle commands without opening a stream.
        loop {
            match self.schedule.earliest() {
                None => return StreamEnd::Idle,
                Some(due) if due <= Instant::now() => break,
                Some(due) => {
                    tokio::select! {
                        biased;
                        batch = self.commands.next_batch() => match batch {
                            Some(batch) => self.handle_all(batch),
                            None => return StreamEnd::Ended,
                        },
                        () = self.dispatcher.moved.notified() => return StreamEnd::Moved,
                        () = sleep_until(due) => {}
                    }
                }
            }
        }
        let (sender, receiver) = mpsc::channel(16);
        let opened = Instant::now();
        let begun = Moment::now();
        self.send_due(address, &sender);
        let mut answers = self.open(address, receiver);
        loop {
            let full =
                self.schedule.earliest().is_some_and(|due| due <= Instant::now()) && !self.send_due(address, &sender);
            let Some(wake) = self.next_wake(full) else {
                return StreamEnd::Idle;
            };
            tokio::select! {
                biased;
                batch = self.commands.next_batch() => match batch {
                    Some(batch) => self.handle_all(batch),
                    None => return StreamEnd::Ended,
                },
                answer = answers.try_next() => match answer {
                    Ok(Some(answer)) => match check_origin(&self.dispatcher, address, &answer).await {
                        Ok(()) => self.answered(answer),
                        Err(trouble) => return StreamEnd::Broken(trouble),
                    },
                    Ok(None) => return StreamEnd::Broken(Trouble::member("the stream of renewals ended")),
                    Err(status) => return StreamEnd::Broken(trouble_of(&self.dispatcher, &status, begun)),
                },
                () = self.dispatcher.moved.notified() => return StreamEnd::Moved,
                Some((member, sent, answer)) = self.late.next() => {
                    if check_origin(&self.dispatcher, &member, &answer).await.is_ok() {
                        self.extend(sent, answer);
                    }
                }
                permit = sender.reserve(), if full => {
                    if permit.is_err() {
                        return StreamEnd::Broken(Trouble::member("the stream of renewals ended"));
                    }
                }
                () = sleep_until(wake) => {
                    let now = Instant::now();
                    if self.pending.values().any(|pending| pending.answer_by <= now) {
                        self.dispatcher.unanswered(address, opened);
                        self.keep_listening(address.clone(), sender.clone(), answers);
                        return StreamEnd::Broken(Trouble::member("a renewal was not answered in time"));
                    }
                }
            }
        }
    }

    /// Returns a stream that opens when it is first read.
    fn open(&self, address: &Address, requests: mpsc::Receiver<v1::SessionRenewRequest>) -> Answers {
        let mut client = v1::session_client::SessionClient::new(self.dispatcher.member(address).channel());
        let opened = async move { client.renew(ReceiverStream::new(requests)).await.map(Response::into_inner) };
        stream::once(opened).try_flatten().boxed()
    }

    /// Keeps an overdue stream open until it has answered the pending messages.
    fn keep_listening(&mut self, address: Address, requests: Requests, answers: Answers) {
        let sent: BTreeMap<u64, Moment> = self.pending.iter().map(|(number, one)| (*number, one.sent)).collect();
        let late = answers.take(sent.len()).take_until(sleep(LATENESS_MAX)).filter_map(move |answer| {
            // The member may end a stream whose requests have ended.
            let _open = &requests;
            ready(answer.ok().and_then(|answer| Some((address.clone(), *sent.get(&answer.request)?, answer))))
        });
        self.late.push(late.boxed());
    }

    /// Returns when to wake next: at the next response deadline or, unless the stream is full, at
    /// the next renewal. Returns `None` if there is nothing to renew.
    fn next_wake(&self, full: bool) -> Option<Instant> {
        let overdue = self.pending.values().map(|pending| pending.answer_by).min();
        let due = self.schedule.earliest()?;
        match overdue {
            Some(overdue) if full => Some(overdue),
            overdue => Some(overdue.map_or(due, |overdue| overdue.min(due))),
        }
    }

    /// Sends the renewals that are due now or soon. Returns false if the stream is full; the unsent
    /// renewals then stay due.
    fn send_due(&mut self, address: &Address, sender: &Requests) -> bool {
        self.drop_lost();
        let is_indirect = self.dispatcher.has_balancer() || self.dispatcher.has_met_proxy(address);
        let answer_time_max = if is_indirect { INDIRECT_ANSWER_TIME_MAX } else { ANSWER_TIME_MAX };
        let sent = Moment::now();
        let now = Instant::now();
        let due: Vec<SessionId> = self
            .leases
            .iter()
            .filter(|(id, entry)| self.schedule.is_due(**id, now + entry.lease.renewal_period() / 4))
            .map(|(id, _)| *id)
            .collect();
        for ids in due.chunks(crate::wire::tunable("client-renewal-ids", SESSIONS_PER_MESSAGE_MAX)) {
            let Ok(permit) = sender.try_reserve() else {
                tracing::debug!("the stream of renewals is full");
                return false;
            };
            self.messages += 1;
            let mut answer_time = answer_time_max;
            for id in ids {
                let Some(RenewedLease { lease, .. }) = self.leases.get(id) else { continue };
                // An idle holder's session is due at the end of its lease, to be closed then.
                let is_idle = lease.limit_reached() == Some(Loss::Idle);
                self.schedule.set(*id, now + if is_idle { lease.remaining() } else { lease.renewal_period() });
                answer_time = lease.patience().into_iter().fold(answer_time.min(lease.ttl / 3), Duration::min);
            }
            let answer_by = now + answer_time.max(ANSWER_TIME_MIN);
            permit.send(v1::SessionRenewRequest { session_ids: ids.to_vec(), request: self.messages });
            self.pending.insert(self.messages, Pending { sent, answer_by, ids: ids.to_vec() });
        }
        true
    }

    fn answered(&mut self, answer: v1::SessionRenewResponse) {
        let Some(pending) = self.pending.remove(&answer.request) else {
            return;
        };
        self.tried.clear();
        self.backoff.reset();
        self.late.clear();
        self.extend(pending.sent, answer);
    }

    /// Applies the answer to a message that was sent at `asked`.
    fn extend(&mut self, asked: Moment, answer: v1::SessionRenewResponse) {
        let sent = asked;
        #[cfg(madsim)]
        ringfence_probes::plant!(RenewalFromReceipt => let sent = Moment::now());
        for renewal in answer.renewals {
            let Some(entry) = self.leases.get_mut(&renewal.session_id) else {
                continue;
            };
            if renewal.alive {
                if renewal.claims() == v1::ClaimsReport::Complete {
                    let tokens = [&renewal.held_tokens[..], &renewal.waiting_tokens[..]].concat();
                    entry.lease.list_claims(tokens, asked.instant);
                    let granted = renewal.held_tokens.iter().max().filter(|_| renewal.waiting_tokens.is_empty());
                    entry.lease.note_grant(granted.copied());
                }
                entry.lease.renewed(sent);
                #[cfg(madsim)]
                crate::call::report_renewal(renewal.session_id, entry.lease.ttl, asked, entry.lease.remaining());
                for (_, waiter) in entry.waiting.extract_if(.., |(before, _)| *before < answer.request) {
                    let _ = waiter.send(());
                }
            } else {
                entry.lease.end(Loss::Expired);
                self.leases.remove(&renewal.session_id);
                self.schedule.remove(renewal.session_id);
            }
        }
    }

    /// Stops renewing sessions that have ended or reached their hold limit, or whose holder hangs.
    /// A session whose lease lapsed in the client may still be alive in the cluster, so the renewer
    /// closes such a session to free its locks at once.
    fn drop_lost(&mut self) {
        let cleanups = self.cleanups.clone();
        let lost = self.leases.extract_if(.., |id, entry| {
            // The hold limit is reached. Let the session expire instead of closing it, because the
            // work under its lock may still be running.
            if entry.lease.limit_reached() == Some(Loss::HeldTooLong) {
                return true;
            }
            let over = entry.lease.over();
            if over == Some(Loss::Lapsed)
                && let Some(cleanups) = cleanups.upgrade()
            {
                let ttl = entry.lease.ttl;
                let _ = cleanups.send(Cleanup::Close { session: *id, ttl, cause: entry.lease.remark(), outcome: None });
            }
            over.is_some() || hangs(&entry.lease, self.max_blocking)
        });
        lost.for_each(|(id, _)| self.schedule.remove(id));
    }
}

/// Returns one period after the last acknowledged renewal was sent, or now if that has passed.
fn next_renewal(lease: &Lease) -> Instant {
    let used = lease.ttl.saturating_sub(lease.remaining() + drift_allowance(lease.ttl));
    Instant::now() + lease.renewal_period().saturating_sub(used)
}

/// Whether the holder has been blocked for too long. Its session must then expire, and not be
/// closed, because the holder may count on the rest of its lease.
fn hangs(lease: &Lease, max_blocking: Option<Duration>) -> bool {
    let blocked = lease.holder_silence();
    let hangs = blocked > max_blocking.unwrap_or(lease.ttl * BLOCKED_TTLS_MAX);
    if hangs {
        let session = format!("{:016x}", lease.id);
        tracing::warn!(session, ?blocked, "the holder is blocked beyond `max_blocking`, so its session will expire");
    }
    hangs
}

/// Fails unless the renewer may act on this member's answer.
async fn check_origin(
    dispatcher: &Arc<Dispatcher>,
    address: &Address,
    answer: &v1::SessionRenewResponse,
) -> Result<(), Trouble> {
    match dispatcher.heard(address, answer.header).await? {
        Origin::Unproven if answer.renewals.iter().any(|renewal| !renewal.alive) => {
            Err(Trouble::member("it may belong to another cluster"))
        }
        _ => Ok(()),
    }
}

fn trouble_of(dispatcher: &Dispatcher, status: &Status, begun: Moment) -> Trouble {
    match dispatcher.with_renewed_token(classify(status, Subject::default()), begun.instant) {
        Verdict::NotDone(trouble) | Verdict::Unknown(trouble) => trouble,
        Verdict::Final(error) => Trouble::member(error.to_string()),
    }
}
