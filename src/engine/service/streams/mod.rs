//! Long-lived calls. Each type here streams changes of keys, claims or leaders, on behalf of one
//! caller.

mod held_claim;
mod leaders;
mod multiplex;
mod pages;
mod starved;
mod watch;

pub use self::{
    held_claim::{ConnectionSession, Hold, HoldEvent, Loss},
    leaders::LeaderStream,
    multiplex::{Open, Turns, Update, prepared},
    pages::{ListEnd, Pages, Part},
    watch::WatchStream,
};
