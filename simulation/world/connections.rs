//! Starts and ends faults of the TCP connections between clients and servers.

use std::sync::{Arc, atomic::Ordering};

use ringfence_probes::hooks::Transit;

use super::{Disturbance, Machine, Trouble, World, fates::stalls, state::Inner};

impl World {
    /// Starts a fault on the connections between a server and its clients. The fault affects
    /// `permille` out of every thousand TCP segments.
    pub fn disturb(&self, server: u64, trouble: Trouble, permille: u32) -> Disturbance {
        let share = f64::from(permille.min(1000)) / 1000.0;
        let disturbance = Disturbance { server, trouble, share, struck: Arc::default() };
        self.inner().net.disturbances.push(disturbance.clone());
        self.note_weather();
        disturbance
    }

    /// Ends a disturbance, and returns how many segments it affected.
    pub fn calm(&self, disturbance: &Disturbance) -> u64 {
        self.inner().net.disturbances.retain(|other| !Arc::ptr_eq(&other.struck, &disturbance.struck));
        self.note_weather();
        disturbance.struck.load(Ordering::Relaxed)
    }
}

impl Inner {
    /// Decides whether and when a TCP segment arrives.
    pub(super) fn transit(&mut self, (from, to): (Machine, Machine)) -> Transit {
        let off =
            |machine| matches!(machine, Machine::Server(id) if self.servers.get(&id).is_some_and(|server| server.off));
        // A machine without power sends no reset, so its connections stall.
        if off(from) || off(to) { stalls(from, to) } else { self.net.transit(from, to) }
    }
}
