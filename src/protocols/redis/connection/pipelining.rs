//! Collects the commands that a client has sent ahead, and runs them together, in order.
//!
//! A command that changes the connection, such as `SELECT` or `MULTI`, waits for all earlier ones.

use bytes::Bytes;
use ringfence_service::authorization::Need;
use tokio::time::Instant;

use super::{Connection, Result, pipeline::Waiting};
use crate::{
    commands::{self, Action, Control, bytes_of},
    executor::Task,
    job::{Job, Step, Work},
    socket::Closed,
};

impl Connection<'_> {
    /// Moves requests from the input to the pipeline.
    pub(super) fn fill_pipeline(&mut self) {
        while self.pipeline.has_room()
            && let Some(request) = self.parser.next(&mut self.socket.input).transpose()
        {
            match request.as_ref().ok().and_then(|words| self.prepare(words)) {
                Some(waiting) => {
                    self.pipeline.bytes += waiting.bytes;
                    self.pipeline.waiting.push_back(waiting);
                }
                None => self.pipeline.single = Some(request),
            }
        }
    }

    /// Returns `None` for a request that must run by itself.
    fn prepare(&self, words: &[Bytes]) -> Option<Waiting> {
        if self.transaction.is_open() || self.is_subscriber() || !self.service.is_allowed(&Need::Role) {
            return None;
        }
        let (name, arguments) = words.split_first()?;
        let command = commands::find(name, arguments).ok()?;
        let step = match command.action {
            Action::Connection(Control::Eval { by_hash, writes }) => self.cached_script(arguments, by_hash, writes)?,
            Action::Connection(_) => return None,
            _ if matches!(command.name, "blpop" | "brpop" | "select") => return None,
            _ => Step::Command(command, arguments.to_vec()),
        };
        let task = Task::new(Job { database: self.database, work: Work::One(step) }, self.service.clone());
        Some(Waiting { task, method: command.name, arrived: Instant::now(), bytes: bytes_of(words) })
    }

    /// Runs one batch of the waiting commands, and puts their replies into the output.
    pub(super) async fn run_pipeline(&mut self) -> Result<(), Closed> {
        let tasks: Vec<_> = self.pipeline.waiting.iter().map(|waiting| waiting.task.clone()).collect();
        let results = self.run_tasks(&tasks).await;
        self.make_room(|length| results.iter().flatten().map(|done| done.reply.bytes_by(length)).sum()).await?;
        for result in results {
            let Waiting { method, arrived, bytes, .. } = self.pipeline.waiting.pop_front().ok_or(Closed)?;
            self.pipeline.bytes -= bytes;
            self.reply(method, arrived, result.map(|done| done.reply))?;
        }
        Ok(())
    }
}
