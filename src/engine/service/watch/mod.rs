//! Watches, which deliver applied changes to clients.
//!
//! The [`Hub`] observes the replica. Each watch has a *feed* with a cursor, and has received every
//! revision below that cursor. A *live* feed gets changes in its buffer as they are applied. A feed
//! that isn't live reads the state's history, starting at its cursor, until it has caught up. A
//! feed reads history in three cases: the watch begins in the past, the buffer is full, or a
//! snapshot has replaced the state. The feed goes live under the hub's lock, and only if it has
//! read every published revision, so no event is lost or duplicated.
//!
//! A member's memory for watches is bounded twice: the hub sweeps the buffers, and each stream's
//! [`Outbox`] counts its message against one budget.
//!
//! Lock waiters and election observers don't watch keys. They listen to [`Signals`], and read the
//! state when woken.

mod backlog;
mod catch_up;
mod feed;
mod hub;
mod index;
mod mailbox;
mod outbox;
mod pause;
mod probation;
mod signals;
#[cfg(test)]
mod tests;
mod watching;

pub use self::{
    backlog::{Backlog, Delivery, Portion, TooLarge, Wording},
    feed::{Filter, WATCH_BUFFER_BYTES_MAX},
    hub::{Begin, Hub},
    mailbox::Mailbox,
    outbox::{MESSAGE_BYTES, Outbox},
    pause::Pause,
    signals::{Signal, Signals},
    watching::{End, Step, Watching},
};
pub(crate) use self::{catch_up::key_after, probation::Probation};
