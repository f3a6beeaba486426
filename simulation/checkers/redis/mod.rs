//! The promises of Redis' protocol. These checkers compare the clients' calls with the log's
//! changes of their keys.

pub(super) mod expiry;
pub(super) mod linearizable;
pub(super) mod messages;
mod model;
pub(super) mod owners;
mod replay;
pub(super) mod tokens;

#[cfg(test)]
mod tests;
