//! Tests of the client against a fake cluster, whose members fail on demand.
#![cfg(not(madsim))]

mod calls;
mod campaigns;
mod giving_up;
mod hangs;
mod holding;
mod instances;
mod lease_thread;
mod levels;
mod limits;
mod links;
mod logins;
mod numbers;
mod patience;
mod persistence;
mod retries;
mod runtimes;
mod spawning;
mod waits;
mod watches;
