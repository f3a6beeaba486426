//! Lets the HTTP/2 connections take turns. A connection's calls run inside its task.
//!
//! If each call were its own task, a connection with thousands of calls would be scheduled
//! thousands of times as often as a connection with one call. In each turn, a connection reads a
//! bounded number of bytes, polls a bounded number of calls, and sends their answers in one write.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use futures::{
    future::BoxFuture,
    stream::{FuturesUnordered, StreamExt},
};
use parking_lot::Mutex;

use crate::{
    IdleTimer,
    limits::{CALLS_PER_TURN, IDLE_TIMEOUT, READ_BYTES_PER_TURN},
};

/// The handle that a connection's socket and calls have on its turns. Clones share their state.
#[derive(Clone, Default)]
pub struct Turns(Arc<State>);

#[derive(Default)]
struct State {
    /// The calls that [`Calls`] hasn't taken over yet.
    added: Mutex<Vec<BoxFuture<'static, ()>>>,
    polls_left: AtomicUsize,
    bytes_read: AtomicUsize,
    /// Whether the call that was just polled has only [paused](Turns::pause).
    has_paused: AtomicBool,
}

impl Turns {
    /// Adds a call, which starts at the next poll.
    pub fn add(&self, call: impl Future<Output = ()> + Send + 'static) {
        self.0.added.lock().push(Box::pin(call));
    }

    /// Makes a call return `Pending` once. It goes on at once, and keeps its place in the turn.
    pub async fn pause(&self) {
        let mut is_first = true;
        poll_fn(|_| {
            self.0.has_paused.store(is_first, Relaxed);
            if std::mem::take(&mut is_first) { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Whether the socket may still be read in this turn.
    pub fn may_read(&self) -> bool {
        self.0.bytes_read.load(Relaxed) < READ_BYTES_PER_TURN
    }

    pub fn has_read(&self, bytes: usize) {
        self.0.bytes_read.fetch_add(bytes, Relaxed);
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Turns {
    fn execute(&self, call: F) {
        self.add(call);
    }
}

/// A connection's open calls. Dropping this value cancels them.
#[derive(Default)]
pub struct Calls {
    open: FuturesUnordered<Call>,
    turns: Turns,
    idle: Option<IdleTimer>,
    /// Whether a call was open since the timer last started.
    was_busy: bool,
}

impl Calls {
    pub fn turns(&self) -> Turns {
        self.turns.clone()
    }

    /// Begins the connection's next turn, by resetting its budgets.
    pub fn begin_turn(&mut self) {
        self.turns.0.polls_left.store(CALLS_PER_TURN, Relaxed);
        self.turns.0.bytes_read.store(0, Relaxed);
    }

    /// Whether calls were added that [`Calls::poll_woken`] has yet to see.
    pub fn has_new(&self) -> bool {
        !self.turns.0.added.lock().is_empty()
    }

    /// Polls the calls that are new or were woken, up to the turn's remaining budget.
    pub fn poll_woken(&mut self, context: &mut Context<'_>) {
        self.open
            .extend(self.turns.0.added.lock().drain(..).map(|answers| Call { answers, turns: self.turns.clone() }));
        self.was_busy |= !self.open.is_empty();
        while let Poll::Ready(Some(())) = self.open.poll_next_unpin(context) {}
    }

    /// Returns true, once, when no call has been open for [`IDLE_TIMEOUT`]. Pings aren't calls.
    pub fn has_become_idle(&mut self, context: &mut Context<'_>) -> bool {
        if !self.open.is_empty() {
            return false;
        }
        let idle = self.idle.get_or_insert_with(|| IdleTimer::new(IDLE_TIMEOUT));
        if std::mem::take(&mut self.was_busy) {
            idle.restart();
        }
        self.was_busy = idle.poll_expired(context).is_ready();
        self.was_busy
    }
}

impl Drop for Calls {
    fn drop(&mut self) {
        // The added calls hold handles on the list that holds them.
        self.turns.0.added.lock().clear();
    }
}

/// A call that waits for the connection's next turn if this turn's budget is spent.
struct Call {
    answers: BoxFuture<'static, ()>,
    turns: Turns,
}

impl Future for Call {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self { answers, turns: Turns(state) } = &mut *self;
        let left = state.polls_left.load(Relaxed);
        if left == 0 {
            // Wake this call again. `FuturesUnordered` yields to the runtime after two futures have
            // woken themselves, and that ends the connection's turn.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        state.polls_left.store(left - 1, Relaxed);
        loop {
            let polled = answers.as_mut().poll(context);
            if !state.has_paused.swap(false, Relaxed) || polled.is_ready() {
                return polled;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_turn_is_bounded_however_many_calls_there_are() {
        let (mut calls, polled) = (Calls::default(), Arc::new(AtomicUsize::new(0)));
        for _ in 0..10 * CALLS_PER_TURN {
            let polled = polled.clone();
            calls.turns.add(poll_fn(move |context| {
                polled.fetch_add(1, Relaxed);
                context.waker().wake_by_ref();
                Poll::Pending
            }));
        }
        for turn in 1..=30 {
            calls.begin_turn();
            poll_fn(|context| {
                calls.poll_woken(context);
                Poll::Ready(())
            })
            .await;
            let polled = polled.load(Relaxed);
            assert!((1..=turn * CALLS_PER_TURN).contains(&polled), "{polled} in {turn} turns");
        }
    }

    #[tokio::test]
    async fn every_call_has_its_turn() {
        let (mut calls, answered) = (Calls::default(), Arc::new(AtomicUsize::new(0)));
        for _ in 0..10 * CALLS_PER_TURN {
            let answered = answered.clone();
            calls.turns.add(async move {
                answered.fetch_add(1, Relaxed);
            });
        }
        let mut turns = 0;
        poll_fn(|context| {
            turns += 1;
            calls.begin_turn();
            calls.poll_woken(context);
            assert_eq!(answered.load(Relaxed), turns * CALLS_PER_TURN);
            if calls.open.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        assert_eq!(turns, 10);
    }
}
