//! Makes the simulation's seed decide tokio's random choices too.
//!
//! madsim doesn't simulate tokio's channels, and a `watch` channel wakes its receivers in a random
//! order. tokio seeds that generator from a count of the threads that have used one, so a world
//! would depend on the worlds that its process ran before. Only a tokio runtime can set the seed.

use madsim::runtime::Runtime;
use real_tokio::{runtime::Builder, task::coop::unconstrained};

/// Runs a world to its end. Use this instead of `Runtime::block_on`.
///
/// # Panics
/// If the world panics.
#[allow(unexpected_cfgs, reason = "`scripts/simulate` sets `tokio_unstable`")]
pub fn block_on<F: Future>(runtime: &Runtime, world: F) -> F::Output {
    let mut builder = Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(real_tokio::runtime::RngSeed::from_bytes(&runtime.handle().seed().to_le_bytes()));
    let tokio = builder.build().expect("a runtime without drivers");
    // The whole world is a single poll to tokio. Inside `Runtime::block_on`, `yield_now` would wait
    // for the end of that poll; and without `unconstrained`, the poll's budget would run out.
    tokio.handle().block_on(unconstrained(async { runtime.block_on(world) }))
}
