//! Watches: deliver applied changes to clients.
//!
//! The [`Hub`] observes the replica. Each watch has a *feed* with a cursor: the watch has received
//! every revision below it. A *live* feed gets changes into its buffer as they are applied. Any
//! other feed reads the state's history from its cursor until it has caught up. A watch reads
//! history if it begins in the past, if its buffer is full, and after a snapshot replaced the
//! state. It goes live under the hub's lock, and only if nothing beyond its cursor was published,
//! so no event is lost or duplicated.
//!
//! Waiters for locks and observers of elections don't watch keys: they listen to [`Signals`], and
//! read the state when woken.

mod backlog;
mod feed;
mod hub;
mod index;
mod mailbox;
mod pause;
mod signals;
#[cfg(test)]
mod tests;
mod watching;

pub use self::{
    backlog::{Backlog, Delivery, Portion, TooLarge, Wording},
    feed::{Filter, WATCH_BUFFER_BYTES_MAX},
    hub::{Begin, Hub},
    mailbox::Mailbox,
    pause::Pause,
    signals::{Signal, Signals},
    watching::{End, MESSAGE_BYTES, Step, Watching},
};
