//! Applies an entry: runs its requests in order, and dispatches each command to its module.

use crate::access::Revoked;
use crate::author::Author;
use crate::command::{Command, Entry, Request, RequestId, WriteId};
use crate::hash;
use crate::levels::{LEVEL_ACCESS, LEVEL_ETCD, LEVEL_INSTANCE, LEVEL_KEPT_REPLIES};
use crate::limits;
use crate::outcome::{EndedBy, Outcome, Reply};
use crate::refusal::Refusal;
use crate::sessions::first_reply::FirstReply;
use crate::state::State;
use crate::step::{Step, tag};

impl State {
    /// Applies one entry: advances the clock, expires sessions and keys, then runs the requests in
    /// order. The outcome and the new state depend only on the old state and the entry.
    pub fn apply(&mut self, entry: &Entry) -> Outcome {
        let mut step = Step::new(self, entry.wall_ms);
        step.advance(entry.clock_ms);
        step.expire();
        for request in &entry.requests {
            step.request(request);
        }
        step.finish()
    }
}

impl Step<'_> {
    /// Runs one request and records its reply.
    fn request(&mut self, request: &Request) {
        self.part = EndedBy::Request(self.outcome.replies.len());
        let reply = self.state.admit_caller(request).and_then(|()| match (request.id, request.write_id) {
            (None, None) => self.run_unnumbered(request),
            (Some(id), _) => self.run_once(id, request),
            (None, Some(id)) => self.run_single(id, request),
        });
        self.outcome.replies.push(reply);
    }

    /// Runs a request that has a sequence number. If the request is a retry, returns the original
    /// reply instead of running the request again.
    fn run_once(&mut self, id: RequestId, request: &Request) -> Result<Reply, Refusal> {
        let hash = hash::command(&request.command);
        let session = self.state.sessions.alive(id.session, self.state.clock_ms)?;
        #[cfg(madsim)]
        ringfence_probes::plant!(NoRetryTable => return self.command(request));
        let first = session.recall(id.sequence, hash, self.state.level)?;
        let keeps_from = match session.keeps_last_entry(self.state.level) {
            true => *self.first_numbers.entry(id.session).or_insert(id.sequence),
            false => 0,
        };
        if let Some(first) = first {
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::RETRY_REMEMBERED);
            return first.result();
        }
        self.state.admit(request)?;
        let result = self.command(request);
        // Cache the reply for retries, unless the command has just closed the session.
        let first = FirstReply::new(hash, &result);
        let bytes_max = limits::at(self.state.level).retry_bytes_max;
        let remembered = self.state.sessions.retries(id.session, |retries| {
            retries.remember(id.sequence, first, keeps_from.min(id.sequence), bytes_max);
        });
        if self.state.level >= LEVEL_KEPT_REPLIES {
            self.state.sessions.bound_replies();
        }
        if remembered.is_some() {
            self.digest.tag(tag::REMEMBER).number(id.session.0).number(id.sequence).number(hash).flag(result.is_ok());
        }
        result
    }

    /// Like [`Self::run_once`], for a write without a session.
    fn run_single(&mut self, id: WriteId, request: &Request) -> Result<Reply, Refusal> {
        let hash = hash::command(&request.command);
        if let Some(first) = self.state.single_writes.recall(id, hash, self.state.keyspace.revision)? {
            return first.result();
        }
        self.state.admit(request)?;
        let result = self.command(request);
        self.state.single_writes.remember(id, hash, &result);
        self.digest.tag(tag::SINGLE_WRITE).number(id.revision).number(id.random).number(hash).flag(result.is_ok());
        result
    }

    /// Runs a request without a sequence number. Retries of such a request can't be recognised.
    fn run_unnumbered(&mut self, request: &Request) -> Result<Reply, Refusal> {
        self.state.admit(request)?;
        self.command(request)
    }

    fn command(&mut self, Request { command, by, writer, .. }: &Request) -> Result<Reply, Refusal> {
        command.check(self.state.level)?;
        let cleanup = matches!(command, Command::Withdraw(_)).then_some(Author::Cleanup);
        self.write_as(writer.clone().map(Author::Client).or(cleanup));
        match command {
            Command::Txn(txn) => self.txn(txn),
            Command::Tree(tree) => self.tree(tree),
            Command::Compact { revision } => self.compact(*revision),
            Command::OpenSession(session) => self.open_session(session),
            Command::RenewSessions { ids } => Ok(self.renew_sessions(ids)),
            Command::AttachSession { id, password, connection } => self.attach_session(*id, password, *connection),
            Command::AdoptSession { id, connection, principal } => self.adopt_session(*id, *connection, principal),
            Command::CloseSession { id } => self.close_session(*id),
            Command::Claim(claim) => self.claim(claim),
            Command::Release { name, session, which } => self.release(name, *session, which),
            Command::Withdraw(claims) => self.withdraw(claims),
            Command::Requeue(claims) => self.requeue(claims),
            Command::ForceRelease { name, token, .. } => self.force_release(name, *token),
            Command::SetPermits { name, permits } => self.set_permits(name, *permits),
            Command::Proclaim { name, session, token, value } => self.proclaim(name, *session, *token, value),
            Command::AdvanceRevision { to } => Ok(self.advance_revision(*to)),
            Command::ChangeAccess(change) => self.change_access(change, by.as_ref()),
            Command::RaiseLevel { level } => Ok(self.raise_level(*level)),
            Command::SetInstance { instance } => Ok(self.set_instance(*instance)),
        }
    }

    /// Raises the feature level. Does nothing if the state's level is already `level` or higher.
    fn raise_level(&mut self, level: u32) -> Reply {
        if level > self.state.level {
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::LEVEL_RAISED);
            let rules = &mut self.state.rules;
            // Nobody has recorded who lost a right before this level.
            if (self.state.level + 1..=level).contains(&LEVEL_ACCESS) && rules.revision > 0 {
                rules.revocations.insert(Revoked::Everybody, rules.revision);
            }
            self.state.level = level;
            self.digest.tag(tag::LEVEL).number(u64::from(level));
            self.outcome.level = Some(level);
            // Advance past revision 0. Clients of other protocols take 0 to mean "the current
            // revision", and would miss the first write.
            if level >= LEVEL_ETCD && self.state.keyspace.revision == 0 {
                self.advance_revision(1);
            }
        }
        Reply::LevelRaised { level: self.state.level }
    }

    /// Sets the cluster's instance id unless the cluster already has an id. Also raises the feature
    /// level to `LEVEL_INSTANCE`.
    fn set_instance(&mut self, instance: u64) -> Reply {
        if self.state.instance == 0 {
            self.state.instance = instance;
            self.digest.tag(tag::INSTANCE).number(instance);
        }
        self.raise_level(LEVEL_INSTANCE)
    }
}
