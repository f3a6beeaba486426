//! The open calls of a connection, which run inside the connection's task.
//!
//! If each call were its own task, a connection with thousands of calls would be scheduled
//! thousands of times as often as a connection with one call. Instead, the connections take turns.
//! In each turn, a connection polls a bounded number of calls, and sends their answers in one
//! write.

use std::{
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
};

use futures::stream::{FuturesUnordered, StreamExt};

use crate::limits::CALLS_PER_TURN;

/// Whether a call is long-lived; see [`Answers::lasts`](super::Answers::lasts).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Short,
    LongLived,
}

/// A connection's open calls.
#[derive(Default)]
pub struct Calls {
    open: FuturesUnordered<Call>,
    long_lived: usize,
    /// The number of calls that may still be polled in this turn.
    left: Arc<AtomicUsize>,
}

impl Calls {
    /// Adds a call, which starts at the next poll.
    pub fn add(&mut self, kind: Kind, call: impl Future<Output = ()> + Send + 'static) {
        self.long_lived += usize::from(kind == Kind::LongLived);
        self.open.push(Call { answers: Box::pin(call), kind, left: self.left.clone() });
    }

    /// The number of open calls of a kind.
    pub fn count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Short => self.open.len() - self.long_lived,
            Kind::LongLived => self.long_lived,
        }
    }

    /// Begins the connection's next turn, by resetting its budget of polls.
    pub fn begin_turn(&mut self) {
        self.left.store(CALLS_PER_TURN, Ordering::Relaxed);
    }

    /// Polls the calls that were woken, up to the turn's remaining budget.
    pub fn poll_woken(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(kind)) = self.open.poll_next_unpin(context) {
            self.long_lived -= usize::from(kind == Kind::LongLived);
        }
    }
}

/// A call that waits for the connection's next turn if this turn's budget is spent.
struct Call {
    answers: Pin<Box<dyn Future<Output = ()> + Send>>,
    kind: Kind,
    left: Arc<AtomicUsize>,
}

impl Future for Call {
    type Output = Kind;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Kind> {
        let left = self.left.load(Ordering::Relaxed);
        if left == 0 {
            // Wake this call again. `FuturesUnordered` yields to the runtime after two futures have
            // woken themselves, and that ends the connection's turn.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.left.store(left - 1, Ordering::Relaxed);
        self.answers.as_mut().poll(context).map(|()| self.kind)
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
            calls.add(
                Kind::Short,
                std::future::poll_fn(move |context| {
                    polled.fetch_add(1, Ordering::Relaxed);
                    context.waker().wake_by_ref();
                    Poll::Pending
                }),
            );
        }
        for turn in 1..=30 {
            calls.begin_turn();
            std::future::poll_fn(|context| {
                calls.poll_woken(context);
                Poll::Ready(())
            })
            .await;
            let polled = polled.load(Ordering::Relaxed);
            assert!((1..=turn * CALLS_PER_TURN).contains(&polled), "{polled} in {turn} turns");
        }
    }

    #[tokio::test]
    async fn every_call_has_its_turn() {
        let (mut calls, answered) = (Calls::default(), Arc::new(AtomicUsize::new(0)));
        for _ in 0..10 * CALLS_PER_TURN {
            let answered = answered.clone();
            calls.add(Kind::Short, async move {
                answered.fetch_add(1, Ordering::Relaxed);
            });
        }
        let mut turns = 0;
        std::future::poll_fn(|context| {
            turns += 1;
            calls.begin_turn();
            calls.poll_woken(context);
            assert_eq!(answered.load(Ordering::Relaxed), turns * CALLS_PER_TURN);
            if calls.open.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        assert_eq!(turns, 10);
    }
}
