//! Lets a full port close its quietest connection, to make room for the next one.
//!
//! A connection isn't quiet while it is new or waits for an answer. If none is quiet, further
//! connections wait in the kernel's backlog.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::{net::TcpStream, time::Instant};

/// The time for a new connection's first bytes, which a client sends right behind its handshake.
/// It is short, because a full port takes only one round of silent connections in this time.
pub(crate) const FIRST_BYTES_GRACE: Duration = Duration::from_millis(100);

/// The time for an answer, from a request's first bytes. Health checks give up after a second or
/// two. The limit keeps requests that never end from holding all seats.
pub(crate) const ANSWER_GRACE: Duration = Duration::from_secs(2);

struct Activity {
    /// From this time on, the connection counts as quiet.
    quiet_from: Instant,
    /// Bytes have arrived since the last write.
    awaits_answer: bool,
}

/// A port's record of one of its connections.
pub(crate) struct Seat {
    activity: Mutex<Activity>,
    /// Links go last, because only members open them.
    pub(crate) is_link: AtomicBool,
    is_evicted: AtomicBool,
    waker: AtomicWaker,
}

impl Seat {
    /// Records that bytes have arrived. If they begin a request, the connection keeps its seat.
    pub(crate) fn note_request(&self) {
        let mut activity = self.activity.lock();
        if activity.awaits_answer {
            activity.quiet_from = activity.quiet_from.max(Instant::now());
        } else {
            *activity = Activity { quiet_from: Instant::now() + ANSWER_GRACE, awaits_answer: true };
            self.is_evicted.store(false, Relaxed);
        }
    }

    /// Records that bytes have left.
    pub(crate) fn note_answer(&self) {
        *self.activity.lock() = Activity { quiet_from: Instant::now(), awaits_answer: false };
    }

    /// Asks the kernel for unread bytes, which the runtime may not have noticed yet.
    pub(crate) fn note_unread(&self, socket: &TcpStream) {
        if rustix::io::ioctl_fionread(socket).is_ok_and(|unread| unread > 0) {
            self.note_request();
        }
    }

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
            activity: Mutex::new(Activity { quiet_from: Instant::now() + FIRST_BYTES_GRACE, awaits_answer: false }),
            is_link: AtomicBool::new(false),
            is_evicted: AtomicBool::new(false),
            waker: AtomicWaker::new(),
        });
        self.0.push(Arc::downgrade(&seat));
        seat
    }

    /// Tells the quietest connection to close, unless it isn't quiet yet or fewer than `most` are
    /// staying. Returns whether it told one.
    pub(crate) fn make_room(&self, most: usize) -> bool {
        let seats = self.0.iter().filter_map(Weak::upgrade);
        let staying: Vec<_> = seats.filter(|seat| !seat.is_evicted.load(Relaxed)).collect();
        let quietest = staying.iter().min_by_key(|seat| (seat.is_link.load(Relaxed), seat.activity.lock().quiet_from));
        let Some(seat) = quietest.filter(|_| staying.len() >= most) else { return false };
        {
            // The lock keeps a request from beginning between the check and the eviction.
            let activity = seat.activity.lock();
            if activity.quiet_from > Instant::now() {
                return false;
            }
            seat.is_evicted.store(true, Relaxed);
        }
        seat.waker.wake();
        true
    }
}
