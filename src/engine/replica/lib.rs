//! This member's copy of the replicated state, and ways to wait until it reaches an index or a
//! revision.
//!
//! Only raft's state machine changes the [`Replica`], and any task may read it. Its [`Observer`]s
//! see each entry once, in order. The crate also has the helpers that both raft and the service
//! need: the server's [stop signal](Stopping), [`spawn()`], [`raft_thread`], [`blocking()`],
//! [`tunable()`] and [`wall_ms()`].

mod blocking;
pub mod raft_thread;
mod replica;
mod spawn;
mod tunable;
mod waits;
mod wall_clock;

pub use blocking::blocking;
pub use replica::{Observer, Replica};
pub use ringfence_stopping::Stopping;
pub use spawn::spawn;
pub use tunable::tunable;
pub use waits::Waits;
pub use wall_clock::wall_ms;
