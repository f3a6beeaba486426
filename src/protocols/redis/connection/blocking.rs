//! `BLPOP` and `BRPOP`: the connection waits in a line, and tries again when a list has elements.

use std::future::{pending, poll_fn};

use bytes::Bytes;
use tokio::time::sleep;

use super::{Connection, Result};
use crate::{
    commands::{Command, lists::keys_and_timeout, waiting_form},
    failure::Failure,
    job::Step,
    overlay::key_of,
    reply::Reply,
};

impl Connection<'_> {
    pub(super) async fn pop_blocking(&mut self, mut command: &'static Command, arguments: Vec<Bytes>) -> Result {
        let (names, timeout) = keys_and_timeout(&arguments)?;
        let mut expired = std::pin::pin!(async move {
            match timeout {
                Some(timeout) => sleep(timeout).await,
                None => pending().await,
            }
        });
        let shared = self.shared;
        let mut waiter = None;
        loop {
            let reply = self.step(Step::Command(command, arguments.clone())).await?;
            if reply != Reply::NilArray {
                return Ok(reply);
            }
            command = waiting_form(command);
            // Flush before joining, so that a client that doesn't read can't hold up the line.
            self.socket.flush().await.map_err(|_| Failure::Close)?;
            let waiter = waiter.get_or_insert_with(|| {
                let keys = names.iter().map(|name| key_of(self.database, name)).collect();
                shared.lines.join(self.service.principal().name(), keys)
            });
            tokio::select! {
                biased;
                // Stop if the client has disconnected. Otherwise an element could be popped for
                // that client, and be lost.
                _ = poll_fn(|context| self.socket.poll_closed(context)) => return Err(Failure::Close),
                _ = &mut self.leaving => return Err(Failure::Close),
                () = &mut self.password_ended => return Err(Failure::Close),
                () = &mut expired => return Ok(Reply::NilArray),
                chance = waiter.next_chance(&self.service, &shared.executor.replica) => chance?,
            }
        }
    }
}
