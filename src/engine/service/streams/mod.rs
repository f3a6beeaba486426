//! Long-lived calls. Each type follows keys, claims or leaders through one caller's service.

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
