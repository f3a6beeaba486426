//! Calls that wait in the queue of a lock or an election.
//!
//! The call stays open for the whole wait. If the member fails, the client repeats the call on
//! another member. The new call has the same session and suffix, so it finds the existing claim,
//! which keeps its position in the queue. If the first member has only failed a health check, the
//! client leaves the old call open too, because cancelling the old call would make that member
//! withdraw the claim.
//!
//! An HTTP proxy cuts a silent call after about a minute, which would withdraw the claim too. So
//! behind a proxy, the client repeats the call regularly, and cancels only the oldest. It also
//! reads the lock's owners, and repeats the call if a hung member keeps the grant back.
//!
//! **Below feature level 5, only the newest call's answer counts.** Members of that time store a
//! claim's highest attempt number, and withdraw the claim if that attempt is cancelled. If the
//! client accepted an older call's grant, it would cancel the newest call, and so withdraw the
//! claim. Instead, it makes one more call, in case the newest is at a hung member.

use std::{
    collections::VecDeque,
    future::{pending, poll_fn},
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture, future::OptionFuture};
use ringfence_proto::v1;
use tokio::time::{Instant, sleep, sleep_until};

use crate::{
    call::{Backoff, Cause, Error, Result, Subject, Toward, Trouble, Verdict, classify},
    session::{Client, Session},
    wire::{Address, HasHeader as _, UnaryRequest, millis},
};

/// Normally the member enforces a wait's time limit. If the member doesn't answer, the client gives
/// up this long after the limit.
const GRACE: Duration = Duration::from_millis(500);
/// The longest wait limit that members accept. The client enforces longer limits itself.
const BOUND_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// If the claim was seen waiting this recently, the client blames a timeout on other lock holders,
/// without first checking the member's health.
const CONTENTION_AGE_MAX: Duration = Duration::from_secs(2);
/// A call that breaks after this long had been served, and wasn't turned away.
const SERVED_MIN: Duration = Duration::from_secs(1);
/// Maximum number of concurrent open calls for one wait.
const OPEN_MAX: usize = 4;
/// Behind a proxy, a wait repeats its call after two TTLs or this long. Each call then ends within
/// 48 s, before haproxy or nginx would cut it.
const REPEAT_PAUSE_MAX: Duration = Duration::from_secs(12);
/// From this feature level on, a call that reports a grant keeps it against all other calls.
const LEVEL_CALLS: u32 = 5;
/// Tells the timeout of a wait behind other claims from that of an outage.
pub(super) const CONTENDED: &str = "others still hold the lock";

/// A waiter: its session, its claim and its deadline.
pub(crate) struct QueueWait<'a> {
    /// The lock's name in error messages.
    pub(crate) name: Bytes,
    pub(crate) client: &'a Client,
    pub(crate) session: &'a Session,
    /// The time that is left.
    pub(crate) bound: Option<Duration>,
    /// The cluster has just reported that the claim is queued behind other claims.
    pub(crate) queued: bool,
    /// The names of the claims. Empty if the call makes no claim.
    pub(crate) names: Vec<Bytes>,
    pub(crate) suffix: Bytes,
}

/// A wait's open calls, oldest first.
type OpenCalls<'a, A> = VecDeque<BoxFuture<'a, EndedCall<A>>>;

struct EndedCall<A> {
    number: u64,
    address: Address,
    result: Result<A, Verdict>,
}

enum Turn<A> {
    Granted(A),
    Failed(Error),
    OutOfTime,
    AskAgain,
    /// The member has died. Members that failed the wait earlier may have returned since.
    Leave,
    /// Nothing has failed, but the wait needs a newer call; see the module's comment.
    Repeat,
}

impl QueueWait<'_> {
    /// Waits until the claim is granted. `request` builds each attempt's request from two
    /// arguments: the milliseconds left (0 means no limit), and the attempt's number.
    pub(crate) async fn granted<Q: UnaryRequest>(&self, request: impl Fn(u64, u64) -> Q) -> Result<Q::Answer> {
        let dispatcher = self.client.dispatcher();
        let begun = Instant::now();
        let deadline = self.bound.map(|bound| begun + bound);
        let mut backoff = Backoff::new(&dispatcher.retry);
        let mut tried: Vec<Address> = Vec::new();
        let mut open = OpenCalls::new();
        let (mut number, mut cause, mut was_overtaken) = (0, Cause::default(), false);
        loop {
            let left = left(deadline);
            if left == Some(Duration::ZERO) {
                return Err(self.timed_out(self.queued && cause.get().is_none(), &cause));
            }
            let Some(address) = dispatcher.pick(Toward::Leader, &tried) else {
                tried.clear();
                let pause = backoff.pause();
                sleep(left.map_or(pause, |left| left.min(pause))).await;
                continue;
            };
            tried.push(address.clone());
            number += 1;
            let left = left.filter(|left| *left <= BOUND_MAX);
            let bound_ms = left.map_or(0, |left| millis(left).max(1));
            let call = self.ask(address.clone(), request(bound_ms, number), left.map(|left| left + GRACE));
            let asked = address.clone();
            open.push_back(call.map(move |result| EndedCall { number, address: asked, result }).boxed());
            if open.len() > OPEN_MAX {
                // Any other call would withdraw the claim for the older calls too.
                open.pop_front();
            }
            match self.turn(&mut open, number, &address, deadline, &mut cause, &mut was_overtaken).await {
                Turn::Granted(answer) => return Ok(answer),
                Turn::Failed(error) => return Err(error),
                Turn::OutOfTime => {
                    drop(open);
                    // A member without a leader also reports a timeout. So blame the timeout on
                    // other lock holders only if the claim was recently seen waiting, or the member
                    // passes a health check.
                    let is_recent = self.queued && self.bound.is_some_and(|bound| bound < CONTENTION_AGE_MAX);
                    return Err(self.timed_out(is_recent || dispatcher.in_touch(&address, begun).await, &cause));
                }
                Turn::AskAgain => {}
                Turn::Leave => {
                    tried = vec![address];
                    backoff.reset();
                }
                Turn::Repeat => {
                    tried.clear();
                    backoff.reset();
                }
            }
        }
    }

    async fn ask<Q: UnaryRequest>(
        &self,
        address: Address,
        request: Q,
        timeout: Option<Duration>,
    ) -> Result<Q::Answer, Verdict> {
        let subject = Subject { session: self.session.id(), token: 0 };
        let dispatcher = self.client.dispatcher();
        dispatcher.logged_in(None).await.map_err(Verdict::Final)?;
        dispatcher.admit(&address).await.map_err(Verdict::NotDone)?;
        let begun = std::time::Instant::now();
        match dispatcher.member(&address).wait(request, timeout).await {
            Ok(answer) => {
                let header = answer.header().copied();
                dispatcher.heard(&address, header).await.map_err(Verdict::NotDone)?;
                Ok(answer)
            }
            Err(status) => {
                let verdict = dispatcher.with_renewed_token(classify(&status, subject), begun);
                Err(dispatcher.verified(&address, verdict).await)
            }
        }
    }

    /// Waits for the first of these: a response, the end of the session, the member's silence, a
    /// reason to repeat the call, or the deadline.
    async fn turn<A>(
        &self,
        open: &mut OpenCalls<'_, A>,
        newest: u64,
        address: &Address,
        deadline: Option<Instant>,
        cause: &mut Cause,
        was_overtaken: &mut bool,
    ) -> Turn<A> {
        let dispatcher = self.client.dispatcher();
        let begun = Instant::now();
        let out_of_touch = dispatcher.out_of_touch(address);
        tokio::pin!(out_of_touch);
        let mut must_repeat = Box::pin(self.must_repeat(address));
        loop {
            let ended = tokio::select! {
                biased;
                _ = self.session.lost() => {
                    return Turn::Failed(Error::SessionLost { session: self.session.id() });
                }
                Some(()) = OptionFuture::from(deadline.map(|end| sleep_until(end + GRACE))) => return Turn::OutOfTime,
                ended = next_ended(open) => ended,
                () = &mut must_repeat => return Turn::Repeat,
                () = &mut out_of_touch => {
                    dispatcher.failed(address, &Trouble::member("its health check failed"));
                    return Turn::Leave;
                }
            };
            match ended.result {
                Ok(answer) if ended.number == newest => return Turn::Granted(answer),
                // A late higher attempt could requeue a set after the loss of one of its locks.
                Ok(answer) if self.names.len() < 2 && dispatcher.level() >= LEVEL_CALLS => {
                    return Turn::Granted(answer);
                }
                // A new call for each older answer could keep the newest from ever being first.
                Ok(_) if std::mem::replace(was_overtaken, true) => {}
                Ok(_) => return Turn::Repeat,
                // A proxy has cut an older call, or a member has failed that the wait has left.
                Err(_) if ended.number != newest => {}
                Err(Verdict::Final(Error::Timeout { .. })) => return Turn::OutOfTime,
                Err(Verdict::Final(error)) => return Turn::Failed(error),
                Err(Verdict::NotDone(trouble) | Verdict::Unknown(trouble)) => {
                    tracing::debug!(address = %ended.address, message = %trouble.message, "the wait changes members");
                    dispatcher.failed(&ended.address, &trouble);
                    cause.note(&ended.address, &trouble);
                    let has_died = trouble.member_failed && !trouble.unreached && begun.elapsed() >= SERVED_MIN;
                    return if has_died { Turn::Leave } else { Turn::AskAgain };
                }
            }
        }
    }

    /// Waits until a proxy might soon cut the call at this address, or until a read shows the grant
    /// that the call hasn't reported.
    async fn must_repeat(&self, address: &Address) {
        if self.names.is_empty() {
            return pending().await;
        }
        let dispatcher = self.client.dispatcher();
        let pause = (self.session.ttl() * 2).min(REPEAT_PAUSE_MAX);
        let is_old = async {
            sleep(pause).await;
            while !dispatcher.member(address).is_proxied() {
                sleep(pause).await;
            }
        };
        let is_granted = async {
            dispatcher.read_due(address).await;
            while Box::pin(self.owns_all()).await != Some(true) {
                dispatcher.read_due(address).await;
            }
        };
        tokio::select! {
            biased;
            () = is_old => {}
            () = is_granted => {}
        }
    }

    /// Whether a stale read shows the claims as owners. This is only a hint, never a grant.
    async fn owns_all(&self) -> Option<bool> {
        let (dispatcher, consistency) = (self.client.dispatcher(), v1::Consistency::Stale.into());
        for name in &self.names {
            let read = |limit| v1::LockDescribeRequest { name: name.clone(), limit, consistency, min_revision: 0 };
            let mut lock = dispatcher.read_beside(read(1)).await?;
            if lock.owner_count > 1 {
                lock = dispatcher.read_beside(read(lock.owner_count.min(1000) as u32)).await?;
            }
            if !lock.owners.iter().any(|owner| owner.session_id == self.session.id() && owner.suffix == self.suffix) {
                return Some(false);
            }
        }
        Some(true)
    }

    fn timed_out(&self, is_contended: bool, cause: &Cause) -> Error {
        if is_contended {
            return contended(&self.name);
        }
        match cause.get() {
            Some((address, message)) => unanswered(&self.name, &format!("{address}: {message}")),
            None => unanswered(&self.name, "no answer from a member with a majority"),
        }
    }
}

/// Waits until a call ends, and removes it. Newer calls come first. Cancel safe.
async fn next_ended<A>(open: &mut OpenCalls<'_, A>) -> EndedCall<A> {
    poll_fn(|context| {
        for index in (0..open.len()).rev() {
            if let Poll::Ready(ended) = open[index].poll_unpin(context) {
                open.remove(index);
                return Poll::Ready(ended);
            }
        }
        Poll::Pending
    })
    .await
}

/// The error of a wait that timed out behind other claims.
pub(super) fn contended(name: &[u8]) -> Error {
    Error::Timeout { message: format!("{CONTENDED} {:?}", String::from_utf8_lossy(name)) }
}

/// The error of a wait that timed out in an outage.
pub(super) fn unanswered(name: &[u8], cause: &str) -> Error {
    Error::Unavailable { message: format!("the lock {:?} wasn't granted: {cause}", String::from_utf8_lossy(name)) }
}

fn left(deadline: Option<Instant>) -> Option<Duration> {
    deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
}
