//! Long-lived calls. Each type here streams renewals, heartbeats, or changes of keys, claims or
//! leaders, on behalf of one caller.

mod heartbeats;
mod held_claim;
mod leaders;
mod listeners;
mod multiplex;
mod pages;
mod renewals;
mod starved;
mod watch;

pub(crate) use self::listeners::Listeners;
pub use self::{
    heartbeats::{Heartbeat, HeartbeatStream},
    held_claim::{ConnectionSession, Hold, HoldEvent, Loss},
    leaders::LeaderStream,
    multiplex::{Open, Turns, Update, prepared},
    pages::{ListEnd, Pages, Part},
    renewals::{RenewalMessage, RenewalStream},
    watch::WatchStream,
};
