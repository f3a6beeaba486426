//! A connection's watched keys, and the commands that the connection has queued since `MULTI`.

use crate::{
    changes::Versions,
    commands::bytes_of,
    job::Step,
    limits::QUEUE_BYTES_MAX,
    reply::{Answer, Error, OK, Reply},
};

#[derive(Default)]
pub struct Transaction {
    pub watched: Versions,
    pub watched_bytes: usize,
    /// The queued commands. `Some` between `MULTI` and `EXEC`.
    pub steps: Option<Vec<Step>>,
    steps_bytes: usize,
    /// A command couldn't be queued, or the last `WATCH` failed, so the `EXEC` must fail.
    pub is_spoilt: bool,
}

impl Transaction {
    pub fn is_open(&self) -> bool {
        self.steps.is_some()
    }

    pub fn bytes(&self) -> usize {
        self.watched_bytes + self.steps_bytes
    }

    pub fn begin(&mut self) -> Answer {
        if self.is_open() {
            return Err(Error::fixed("ERR MULTI calls can not be nested"));
        }
        self.steps = Some(Vec::new());
        Ok(OK)
    }

    pub fn spoil(&mut self) {
        self.is_spoilt |= self.is_open();
    }

    pub fn queue(&mut self, step: Step) -> Answer {
        let bytes = match &step {
            Step::Command(_, words) | Step::Watch(words) => bytes_of(words),
            Step::Script(script) => script.source.len() + bytes_of(&script.keys) + bytes_of(&script.arguments),
            Step::Compile(source) => source.len(),
            Step::Answered(reply) => reply.bytes(),
        };
        let bytes = self.steps_bytes + size_of::<Step>() + bytes;
        if bytes > QUEUE_BYTES_MAX {
            return Err(Error::new(format!("ERR a transaction may queue {} MiB", QUEUE_BYTES_MAX >> 20)));
        }
        self.steps_bytes = bytes;
        self.steps.get_or_insert_default().push(step);
        Ok(Reply::Status("QUEUED".into()))
    }

    /// Ends the transaction, and returns it.
    pub fn take(&mut self, command: &str) -> Result<Self, Error> {
        if self.is_open() { Ok(std::mem::take(self)) } else { Err(Error::new(format!("ERR {command} without MULTI"))) }
    }
}
