//! Calls that wait in the queue of a lock or an election.
//!
//! The call stays open for the whole wait. If the member fails, the client repeats the call on
//! another member. The new call has the same session and suffix, so it finds the existing claim,
//! which keeps its position in the queue. If the first member has only failed a health check, the
//! client leaves the old call open too, because cancelling the old call would make that member
//! withdraw the claim.
//!
//! **Only the newest call's answer counts**, because of members before feature level 5. They store
//! a claim's highest attempt number, and withdraw the claim if that attempt is cancelled.
//!
//! Suppose that an older call reports the grant while the newest call is still open. If the client
//! accepted that answer, it would cancel the newest call, and so withdraw the claim that was just
//! granted. Instead, the client makes one more call with a higher number, and waits for that call's
//! answer.

use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, future::OptionFuture, stream::FuturesUnordered};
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
/// Maximum number of concurrent open calls for one wait.
const OPEN_MAX: usize = 3;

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
}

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
    /// An older call reported the grant, so the client must ask again; see the module's comment.
    Overtaken,
}

impl QueueWait<'_> {
    /// Waits until the claim is granted. `request` builds each attempt's request from two
    /// arguments: the milliseconds left (0 means no limit), and the attempt's number.
    pub(crate) async fn granted<Q: UnaryRequest>(&self, request: impl Fn(u64, u64) -> Q) -> Result<Q::Answer> {
        let dispatcher = self.client.dispatcher();
        let deadline = self.bound.map(|bound| Instant::now() + bound);
        let mut backoff = Backoff::new(&dispatcher.retry);
        let mut tried: Vec<Address> = Vec::new();
        let mut open: FuturesUnordered<BoxFuture<'_, EndedCall<Q::Answer>>> = FuturesUnordered::new();
        let (mut number, mut cause) = (0, Cause::default());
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
            open.push(call.map(move |result| EndedCall { number, address: asked, result }).boxed());
            match self.turn(&mut open, number, &address, deadline, &mut cause).await {
                Turn::Granted(answer) => return Ok(answer),
                Turn::Failed(error) => return Err(error),
                Turn::OutOfTime => {
                    drop(open);
                    // A member without a leader also reports a timeout. So blame the timeout on
                    // other lock holders only if the claim was recently seen waiting, or the member
                    // passes a health check.
                    let is_recent = self.queued && self.bound.is_some_and(|bound| bound < CONTENTION_AGE_MAX);
                    return Err(self.timed_out(is_recent || dispatcher.in_touch(&address).await, &cause));
                }
                Turn::AskAgain if open.len() >= OPEN_MAX => open.clear(),
                Turn::AskAgain => {}
                Turn::Overtaken => {
                    tracing::debug!("an older call got the grant; confirming it with a new call");
                    tried.clear();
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
        dispatcher.admit(&address).await.map_err(Verdict::NotDone)?;
        match dispatcher.member(&address).wait(request, timeout).await {
            Ok(answer) => {
                let header = answer.header().copied();
                dispatcher.heard(&address, header).await.map_err(Verdict::NotDone)?;
                Ok(answer)
            }
            Err(status) => Err(dispatcher.verified(&address, classify(&status, subject)).await),
        }
    }

    /// Waits for the first of these: a response, the end of the session, a failed health check of
    /// the member, or the deadline.
    async fn turn<A>(
        &self,
        open: &mut FuturesUnordered<BoxFuture<'_, EndedCall<A>>>,
        newest: u64,
        address: &Address,
        deadline: Option<Instant>,
        cause: &mut Cause,
    ) -> Turn<A> {
        let dispatcher = self.client.dispatcher();
        let out_of_touch = dispatcher.out_of_touch(address);
        tokio::pin!(out_of_touch);
        loop {
            let ended = tokio::select! {
                biased;
                _ = self.session.lost() => {
                    return Turn::Failed(Error::SessionLost { session: self.session.id() });
                }
                Some(()) = OptionFuture::from(deadline.map(|end| sleep_until(end + GRACE))) => return Turn::OutOfTime,
                Some(ended) = open.next() => ended,
                () = &mut out_of_touch => {
                    dispatcher.failed(address, &Trouble::member("its health check failed"));
                    return Turn::AskAgain;
                }
            };
            match ended.result {
                Ok(answer) if ended.number == newest => return Turn::Granted(answer),
                Ok(_) => return Turn::Overtaken,
                Err(Verdict::Final(error)) => {
                    if ended.number == newest || open.is_empty() {
                        let is_late = matches!(error, Error::Timeout { .. });
                        return if is_late { Turn::OutOfTime } else { Turn::Failed(error) };
                    }
                }
                Err(Verdict::NotDone(trouble) | Verdict::Unknown(trouble)) => {
                    tracing::debug!(address = %ended.address, message = %trouble.message, "the wait changes members");
                    dispatcher.failed(&ended.address, &trouble);
                    cause.note(&ended.address, &trouble);
                    if ended.number == newest || open.is_empty() {
                        return Turn::AskAgain;
                    }
                }
            }
        }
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

/// The error of a wait that timed out behind other claims.
pub(super) fn contended(name: &[u8]) -> Error {
    Error::Timeout { message: format!("others still hold the lock {:?}", String::from_utf8_lossy(name)) }
}

/// The error of a wait that timed out in an outage.
pub(super) fn unanswered(name: &[u8], cause: &str) -> Error {
    Error::Unavailable { message: format!("the lock {:?} wasn't granted: {cause}", String::from_utf8_lossy(name)) }
}

fn left(deadline: Option<Instant>) -> Option<Duration> {
    deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
}
