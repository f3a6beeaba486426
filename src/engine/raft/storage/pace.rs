//! Slows a background reading down, so that it takes little from the member's writes.

use std::{
    cell::Cell,
    io,
    time::{Duration, Instant},
};

/// A reader works for at most one of this many parts of the time.
const TIME_PARTS: u32 = 20;
/// The longest pause after one slice, which bounds the wait of a member that stops.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The speed of one reading. The reader calls [`Pace::rest`] after each slice.
pub struct Pace<'a> {
    is_stopping: &'a dyn Fn() -> bool,
    time_parts: Cell<u32>,
    resumed: Cell<Instant>,
}

impl<'a> Pace<'a> {
    pub fn gentle(is_stopping: &'a dyn Fn() -> bool) -> Self {
        Self { is_stopping, time_parts: Cell::new(TIME_PARTS), resumed: Cell::new(Instant::now()) }
    }

    /// A pace without pauses.
    pub fn full() -> Self {
        Self { time_parts: Cell::new(1), ..Self::gentle(&|| false) }
    }

    /// Doubles the speed, for a reader that must catch up with the writes.
    pub fn hurry(&self) {
        self.time_parts.set(self.time_parts.get().div_ceil(2));
    }

    /// Sleeps in proportion to the work since the last call.
    ///
    /// # Errors
    /// If the member is stopping.
    pub fn rest(&self) -> io::Result<()> {
        let pause = self.resumed.get().elapsed() * (self.time_parts.get() - 1);
        std::thread::sleep(pause.min(PAUSE_MAX));
        self.resumed.set(Instant::now());
        if (self.is_stopping)() { Err(io::Error::other("the member is stopping")) } else { Ok(()) }
    }
}
