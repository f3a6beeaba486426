//! The workload's environment: the simulated world, or real processes. This module has the few
//! things that differ between the two environments.

#[cfg(not(madsim))]
mod real;
#[cfg(madsim)]
mod simulated;

#[cfg(not(madsim))]
pub use real::*;
#[cfg(madsim)]
pub use simulated::*;

impl Testbed {
    /// Runs `work` on a client's machine, and waits for it. A panic becomes an error.
    pub async fn on_client<F, T>(&self, machine: u32, work: F) -> Result<T, String>
    where
        F: Future<Output = Result<T, String>> + Send + 'static,
        T: Send + 'static,
    {
        self.spawn_on_client(machine, work).await.map_err(|error| error.to_string())?
    }
}
