//! Long-lived calls. Each type here streams changes of keys, claims or leaders, on behalf of one
//! caller.

mod hold;
mod leaders;
mod pages;
mod turns;
mod watch;

pub use self::{
    hold::{ConnectionSession, Hold, HoldEvent, Loss},
    leaders::LeaderStream,
    pages::{ListEnd, Pages, Part},
    turns::{Open, Turns, Update},
    watch::WatchStream,
};
