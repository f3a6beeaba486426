//! The open calls of a connection, which go on within its task.
//!
//! A call that runs as a task of its own stands in the runtime's queue beside everybody else's, so
//! that a connection with thousands of calls gets thousands of turns for each one of another's.
//! Here connections take turns, in each of which a bounded number of calls goes on, and what is
//! answered in one turn leaves in one write.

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

/// Whether a call lasts: see [`Answers::lasts`](super::Answers::lasts).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Short,
    Lasting,
}

/// See the module.
#[derive(Default)]
pub struct Calls {
    open: FuturesUnordered<Call>,
    lasting: usize,
    /// How many may still go on in this turn.
    left: Arc<AtomicUsize>,
}

impl Calls {
    /// Adds one, which begins when the calls go on.
    pub fn add(&mut self, kind: Kind, call: impl Future<Output = ()> + Send + 'static) {
        self.lasting += usize::from(kind == Kind::Lasting);
        self.open.push(Call { answers: Box::pin(call), kind, left: self.left.clone() });
    }

    /// How many of a kind are open.
    pub fn count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Short => self.open.len() - self.lasting,
            Kind::Lasting => self.lasting,
        }
    }

    /// Begins the connection's next turn.
    pub fn take_turn(&mut self) {
        self.left.store(CALLS_PER_TURN, Ordering::Relaxed);
    }

    /// Has those go on that have something to do, as many as the turn has left.
    pub fn go_on(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(kind)) = self.open.poll_next_unpin(context) {
            self.lasting -= usize::from(kind == Kind::Lasting);
        }
    }
}

/// A call, which waits for the connection's next turn when this one has none left.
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
            // The second that wakes itself ends the turn: see `FuturesUnordered`.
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
            calls.take_turn();
            std::future::poll_fn(|context| {
                calls.go_on(context);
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
            calls.take_turn();
            calls.go_on(context);
            assert_eq!(answered.load(Ordering::Relaxed), turns * CALLS_PER_TURN);
            if calls.open.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        assert_eq!(turns, 10);
    }
}
