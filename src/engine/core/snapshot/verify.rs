//! Checks all invariants at once, for tests and for states read from snapshots.

use std::ops::Bound;

use crate::keyspace::name as readable;
use crate::keyspace::span::below;
use crate::limits;
use crate::state::State;

impl State {
    /// Checks every invariant that this crate's modules list. O(n log n).
    ///
    /// # Errors
    /// A description of the broken invariant and its location.
    pub fn verify_invariants(&self) -> Result<(), String> {
        self.keyspace.verify()?;
        self.sessions.verify(self.clock_ms, limits::at(self.level).retry_bytes_max)?;
        self.queues.verify()?;
        self.verify_bindings()?;
        self.nodes.verify(&self.keyspace)?;
        self.verify_ends()?;
        #[cfg(madsim)]
        ringfence_probes::plant!(QueueMissingInSnapshot => return Ok(()));
        self.verify_claims()
    }

    /// Checks that only live keys without a session have expiry times, and that a node has an
    /// expiry time exactly if its record says that it expires.
    fn verify_ends(&self) -> Result<(), String> {
        let node_ends = |key: &[u8]| self.nodes.get(key).is_some_and(|node| node.ends_after_ms().is_some());
        for (key, _) in self.ends.iter() {
            let is_unbound = self.keyspace.get(key).is_some_and(|version| version.session().is_none());
            if !is_unbound || (self.nodes.reserves(key) && !node_ends(key)) {
                return Err(format!("key {} can't have an end", readable(key)));
            }
        }
        match self.nodes.iter().find(|(key, node)| node.ends_after_ms().is_some() && self.ends.get(key).is_none()) {
            Some((key, _)) => Err(format!("node {} has no end", readable(key))),
            None => Ok(()),
        }
    }

    /// Checks that each session's key list holds exactly the keys that are bound to that session.
    fn verify_bindings(&self) -> Result<(), String> {
        let mut bound = 0;
        for version in self.keyspace.live() {
            let Some(id) = version.session() else { continue };
            bound += 1;
            if !self.sessions.get(id).is_some_and(|session| session.keys.has(version.key(), version.token())) {
                return Err(format!("key {} is not among those of its session {id}", readable(version.key())));
            }
        }
        let listed: usize = self.sessions.iter().map(|(_, session)| session.keys.len()).sum();
        if listed != bound {
            return Err(format!("{bound} keys are bound, and sessions list {listed}"));
        }
        Ok(())
    }

    /// Checks that the claims in the queues are exactly the live keys that are flagged as claims,
    /// with matching names and tokens.
    fn verify_claims(&self) -> Result<(), String> {
        let mut claims = 0;
        for version in self.keyspace.live().filter(|version| version.is_claim()) {
            claims += 1;
            let queued = self.claim_of(version.key()).and_then(|(name, token)| self.queued(&name, token));
            if !queued.is_some_and(|queued| queued.key == version.key() && Some(queued.session) == version.session()) {
                return Err(format!("claim {} is not in its queue", readable(version.key())));
            }
        }
        for (name, queue) in self.queues.from(Bound::Unbounded).filter(|(_, queue)| !queue.is_mixed()) {
            if self.keyspace.scan(&below(name)).count() != queue.owners() + queue.waiting() {
                return Err(format!("queue {} has other keys below its name", readable(name)));
            }
        }
        let queued: usize = self.queues.iter().map(|queue| queue.owners() + queue.waiting()).sum();
        if queued != claims {
            return Err(format!("{claims} keys are claims, and queues hold {queued}"));
        }
        Ok(())
    }
}
