//! Runs a job on one state.

use bytes::Bytes;

use crate::{
    budget::Budget,
    changes::{Changes, Versions},
    commands::Command,
    overlay::{Halt, Overlay, Seen, Surroundings, key_of},
    reply::{Answer, OK, Reply},
    sandbox::{self, Script},
    upkeep::is_upkeep,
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

/// The result of running a job once.
pub struct Run {
    pub outcome: Outcome,
    pub seen: Seen,
    pub changes: Changes,
    /// See [`Overlay::must_wait`].
    pub must_wait: bool,
}

/// The part of a run that concerns the job's connection.
pub struct Outcome {
    pub reply: Result<Reply, Halt>,
    /// The connection's selected database after the job.
    pub database: u8,
    pub kind: Kind,
    /// The versions that a `WATCH` has read.
    pub watched: Versions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A command that doesn't use the state, such as `PING`.
    Local,
    Read,
    Write,
    /// See [`crate::upkeep`].
    Upkeep,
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
    pub fn run(&self, around: Surroundings<'_>, budget: Budget) -> Run {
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
        let Overlay { seen, changes, must_wait, .. } = overlay;
        let is_command = matches!(self.work, Work::One(Step::Command(..) | Step::Compile(_) | Step::Answered(_)));
        let kind = match () {
            () if is_upkeep(&changes) => Kind::Upkeep,
            () if !changes.messages.is_empty() || changes.written().next().is_some() => Kind::Write,
            () if is_command && seen.keys.is_empty() && seen.lists.is_empty() && !seen.clock => Kind::Local,
            () => Kind::Read,
        };
        let watched = if matches!(self.work, Work::One(Step::Watch(_))) { seen.keys.clone() } else { Versions::new() };
        Run { outcome: Outcome { reply, database, kind, watched }, seen, changes, must_wait }
    }
}
