//! The client against a pretended cluster, whose members fail on demand.
#![cfg(not(madsim))]

mod calls;
mod holding;
mod levels;
mod links;
mod retries;
mod watches;
