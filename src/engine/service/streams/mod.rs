//! Long-lived calls. Each type here streams renewals, or changes of keys, claims or leaders, on
//! behalf of one caller.

mod held_claim;
mod leaders;
mod multiplex;
mod pages;
mod renewals;
mod starved;
mod watch;

pub use self::{
    held_claim::{ConnectionSession, Hold, HoldEvent, Loss},
    leaders::LeaderStream,
    multiplex::{Open, Turns, Update, prepared},
    pages::{ListEnd, Pages, Part},
    renewals::{RenewalMessage, RenewalStream},
    watch::WatchStream,
};
