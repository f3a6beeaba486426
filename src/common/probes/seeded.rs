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
    // The whole world is a single poll to tokio, and would use up its budget for one.
    builder.build().expect("a runtime without drivers").block_on(unconstrained(async { runtime.block_on(world) }))
}
