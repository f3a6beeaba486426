//! Servers with their disks and clocks, machines for clients, and the links between them.
//!
//! Modules that hold the state:
//!
//! - `state`: [`World`], and the state that all its methods share.
//! - `plan`, `setup`, `addresses`: the configuration of the world and of each server.
//! - `fates`: the network's active faults, and their effect on each message.
//! - `first_states`, `difference`: compare each replica's state with that of the first replica to
//!   reach the same index.
//! - `redis_keys`: records the changes of Redis keys.
//!
//! Modules with methods that act on the state:
//!
//! - [`lives`]: starts, stops, kills and restarts servers.
//! - `mishaps`: damages and rolls back disks, starts second clusters, and misapplies entries.
//! - [`net`]: cuts and delays links, and sets the faults of messages.
//! - [`connections`]: breaks and stalls TCP connections.
//! - `health`: records each server's readiness and alarms.
//! - `replication`: samples each leader's progress, and keeps a leader busy.
//! - [`logs`]: records the logs on the servers' disks.
//! - [`observer`]: records the entries that replicas apply.
//! - `requests`: records which parts of the API the workload uses.
//! - `direct_calls`: lets clients make requests that the public API doesn't offer.
//! - `hooks`: lets servers and clients report internal events and query the world.
//! - [`clients`]: creates clients, and polls for conditions.
//!
//! The whole world runs on one thread. A [`World`] is cheap to clone; all clones refer to the same
//! world.

use std::{net::Ipv4Addr, time::Duration};

use crate::history::Recorder;

mod addresses;
pub mod clients;
pub mod connections;
mod damaged_disks;
mod difference;
mod direct_calls;
mod fates;
mod first_states;
mod health;
mod hooks;
pub mod lives;
pub mod logs;
mod mishaps;
pub mod net;
pub mod observer;
mod plan;
mod redis_keys;
mod replication;
mod requests;
mod setup;
mod state;

pub use crate::{history::Machine, schedule::Kept};
pub use addresses::{member, redis_address, zookeeper_address};
pub use clients::{client, endpoint, status, until};
pub use damaged_disks::AMPLE_ROOM;
pub use direct_calls::Unanswered;
pub use fates::{Disturbance, MessageFaults, Odds, Trouble};
pub use plan::Plan;
pub use setup::Setup;
pub use state::{DRIFT_ALLOWANCE_PPM, World, here};

/// The interval at which the logs on the disks are sampled.
const LOG_SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

impl World {
    /// Starts all servers of the first cluster. Must run inside madsim's runtime.
    #[must_use]
    pub fn start(plan: &Plan, recorder: Recorder) -> Self {
        let world = Self::new(plan, recorder);
        hooks::listen(&world);
        for number in 1..=u32::from(plan.clients) {
            let ip = Ipv4Addr::new(10, 0, 1, u8::try_from(number).unwrap_or(u8::MAX));
            world.add_machine(Machine::Client(number), format!("client {number}"), ip);
        }
        for id in 1..=u64::from(plan.servers) {
            world.add_server(id, false);
        }
        world.note_weather();
        let sampler = world.clone();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(LOG_SAMPLE_INTERVAL).await;
                sampler.record_logs();
            }
        });
        world
    }
}
