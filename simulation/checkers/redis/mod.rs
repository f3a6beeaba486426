//! Checkers for Redis' protocol. They compare the clients' calls with the key changes in the log.

pub(super) mod expiry;
pub(super) mod linearizable;
pub(super) mod messages;
mod model;
pub(super) mod owners;
mod replay;
pub(super) mod scripts;
pub(super) mod tokens;

#[cfg(test)]
mod tests;
