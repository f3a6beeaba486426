//! Runs a job on one state, and turns the result into a transaction.

use bytes::Bytes;
use ringfence_core::{Compare, Op, OpReply, Relation, Span, State, Target, Txn, TxnReply, limits::TXN_OPS_MAX};
use ringfence_service::authorization::{Guarded, Need};

use crate::{
    budget::Budget,
    commands::Command,
    overlay::{Halt, Overlay, Seen, Surroundings, Version, Versions, key_of},
    reply::{Answer, OK, Reply},
    sandbox::{self, Script},
};

pub enum Step {
    Command(&'static Command, Vec<Bytes>),
    Script(Script),
    /// Checks a script's syntax.
    Compile(Bytes),
    /// Reads the versions of the keys with these names.
    Watch(Vec<Bytes>),
    /// A queued command whose reply is known already.
    Answered(Reply),
}

pub enum Work {
    One(Step),
    /// An `EXEC`, with the keys that its connection watches.
    Transaction(Vec<Step>, Versions),
}

/// Work that takes effect atomically: either completely, or not at all.
pub struct Job {
    pub database: u8,
    pub work: Work,
}

/// The result of running a job once. It stays valid as long as the keys that the job read don't
/// change.
pub struct Draft {
    pub reply: Result<Reply, Halt>,
    /// The connection's selected database after the job.
    pub database: u8,
    pub seen: Seen,
    /// The changed keys, sorted. The keys of channels aren't included.
    pub changed: Vec<Bytes>,
    pub ops: Vec<Op>,
}

impl Step {
    fn run(&self, overlay: &mut Overlay<'_>) -> Answer {
        match self {
            Self::Command(command, arguments) => command.run(overlay, arguments),
            Self::Script(script) => {
                let before = overlay.changes.clone();
                sandbox::run(script, overlay).inspect_err(|_| overlay.changes = before)
            }
            Self::Compile(source) => sandbox::check(source, overlay).map(|()| OK),
            Self::Watch(names) => {
                names.iter().try_for_each(|name| overlay.see(&key_of(overlay.database, name)).map(drop)).map(|()| OK)
            }
            Self::Answered(reply) => Ok(reply.clone()),
        }
    }
}

impl Job {
    pub fn run(&self, around: Surroundings<'_>, budget: Budget) -> Draft {
        let mut overlay = Overlay::new(around, self.database, budget);
        let reply = match &self.work {
            Work::One(step) => step.run(&mut overlay).into(),
            Work::Transaction(steps, watched) if watched.iter().all(|(key, was)| overlay.see(key) == Ok(*was)) => {
                let replies = steps.iter().map_while(|step| overlay.halted.is_none().then(|| step.run(&mut overlay)));
                Reply::Array(replies.map(Reply::from).collect())
            }
            Work::Transaction(..) => Reply::NilArray,
        };
        let (reply, database) = (overlay.halted.take().map_or(Ok(reply), Err), overlay.database);
        if reply.is_err() {
            overlay.changes = Default::default();
        }
        let (seen, changed, ops) = overlay.finish();
        Draft { reply, database, seen, changed, ops }
    }
}

impl Draft {
    pub fn is_valid_in(&self, state: &State) -> bool {
        self.seen.keys.iter().all(|(key, version)| Version::of(state, key) == *version)
    }

    /// Builds the transaction that commits this draft. A transaction's lists have a length limit,
    /// so long lists are split across nested transactions. All operations are placed below the
    /// innermost comparisons, so they run only if every comparison holds.
    pub fn transaction(&self) -> Txn {
        let mut compare = Vec::with_capacity(2 * self.seen.keys.len());
        for (key, Version { revision, end_ms }) in &self.seen.keys {
            compare.push(Compare::new(key.clone(), Relation::Equal, Target::ModRevision(*revision)));
            #[cfg(madsim)]
            ringfence_probes::plant!(RedisEndNotCompared => continue);
            if *revision != 0 {
                compare.push(Compare::new(key.clone(), Relation::Equal, Target::End(*end_ms)));
            }
        }
        // Require that no key was created under a prefix since the job listed that prefix.
        // Otherwise two jobs could both find no key there, and both create one.
        let is_listed = Target::CreateRevision(self.seen.listed_at + 1);
        compare.extend(self.seen.lists.iter().map(|prefix| Compare {
            span: Span::Prefix(prefix.clone()),
            ..Compare::new(Bytes::new(), Relation::Less, is_listed.clone())
        }));
        let then = match self.ops.len() {
            ..=TXN_OPS_MAX => self.ops.clone(),
            _ => {
                self.ops.chunks(TXN_OPS_MAX).map(|ops| Op::Txn(Txn { then: ops.to_vec(), ..Txn::default() })).collect()
            }
        };
        let mut lists = compare.chunks(TXN_OPS_MAX).map(<[Compare]>::to_vec);
        let innermost = Txn { compare: lists.next().unwrap_or_default(), then, ..Txn::default() };
        lists.fold(innermost, |inner, compare| Txn { compare, then: vec![Op::Txn(inner)], ..Txn::default() })
    }
}

/// Whether all comparisons of a draft's transaction held.
pub fn took_effect(reply: &TxnReply) -> bool {
    match reply.results.first() {
        Some(OpReply::Txn(inner)) => took_effect(inner),
        _ => reply.succeeded,
    }
}

impl Guarded for Draft {
    fn needs(&self) -> Vec<Need> {
        let keys = self.seen.keys.keys().cloned().map(Span::Key);
        keys.chain(self.seen.lists.iter().cloned().map(Span::Prefix)).map(Need::Read).collect()
    }
}
