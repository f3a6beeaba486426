//! Redis' protocol, with a minimal client. `scripts/redis` runs other people's libraries.

mod access;
mod client;
mod cluster;
mod limits;
mod protocol;
