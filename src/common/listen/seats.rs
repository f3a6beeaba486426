//! Lets a full port close its quietest connection, to make room for the next one.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use futures::task::AtomicWaker;

use crate::last_heard::LastHeard;

/// A port's record of one of its connections.
pub(crate) struct Seat {
    pub(crate) heard: LastHeard,
    /// Links go last, because only members open them.
    pub(crate) is_link: AtomicBool,
    is_evicted: AtomicBool,
    waker: AtomicWaker,
}

impl Seat {
    /// Resolves when the connection must close.
    pub(crate) fn poll_evicted(&self, context: &Context<'_>) -> Poll<()> {
        self.waker.register(context.waker());
        if self.is_evicted.load(Relaxed) { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// The seats of a port's connections, oldest first.
#[derive(Default)]
pub(crate) struct Seats(Vec<Weak<Seat>>);

impl Seats {
    /// Adds a seat, which is free again when the result is dropped.
    pub(crate) fn add(&mut self) -> Arc<Seat> {
        self.0.retain(|seat| seat.strong_count() > 0);
        let seat = Arc::new(Seat {
            heard: LastHeard::now(),
            is_link: AtomicBool::new(false),
            is_evicted: AtomicBool::new(false),
            waker: AtomicWaker::new(),
        });
        self.0.push(Arc::downgrade(&seat));
        seat
    }

    /// Tells the quietest connection to close, unless fewer than `most` are staying. Returns
    /// whether it told one.
    pub(crate) fn make_room(&self, most: usize) -> bool {
        let seats = self.0.iter().filter_map(Weak::upgrade);
        let staying: Vec<_> = seats.filter(|seat| !seat.is_evicted.load(Relaxed)).collect();
        let quietest = staying.iter().min_by_key(|seat| (seat.is_link.load(Relaxed), seat.heard.at()));
        let Some(seat) = quietest.filter(|_| staying.len() >= most) else { return false };
        seat.is_evicted.store(true, Relaxed);
        seat.waker.wake();
        true
    }
}
