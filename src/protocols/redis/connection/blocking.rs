//! `BLPOP` and `BRPOP`: the connection watches the keys, and tries again after each put.

use std::future::{pending, poll_fn};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, SelectAll},
};
use ringfence_core::Span;
use ringfence_service::{streams::WatchStream, watch};
use tokio::time::sleep;

use super::{Connection, Result, subscriptions::watch_puts};
use crate::{
    commands::{Command, lists::keys_and_timeout},
    failure::Failure,
    job::Step,
    overlay::key_of,
    reply::Reply,
};

impl Connection<'_> {
    pub(super) async fn pop_blocking(&mut self, command: &'static Command, arguments: Vec<Bytes>) -> Result {
        let (names, timeout) = keys_and_timeout(&arguments)?;
        let mut expired = std::pin::pin!(async move {
            match timeout {
                Some(timeout) => sleep(timeout).await,
                None => pending().await,
            }
        });
        let mut puts = SelectAll::new();
        loop {
            let reply = self.step(Step::Command(command, arguments.clone())).await?;
            if reply != Reply::NilArray {
                return Ok(reply);
            }
            if puts.is_empty() {
                for name in names {
                    let watch = watch_puts(&self.service, Span::Key(key_of(self.database, name))).await?;
                    let next = |mut watch: WatchStream| async move { Some((watch.next(None).await, watch)) };
                    puts.push(stream::unfold(watch, next).boxed());
                }
                // Try again at once: an element may have been pushed before the watches began.
                continue;
            }
            self.socket.flush().await.map_err(|_| Failure::Close)?;
            tokio::select! {
                biased;
                // Stop if the client has disconnected. Otherwise an element could be popped for
                // that client, and be lost.
                _ = poll_fn(|context| self.socket.poll_closed(context)) => return Err(Failure::Close),
                _ = &mut self.leaving => return Err(Failure::Close),
                () = &mut expired => return Ok(Reply::NilArray),
                step = puts.next() => {
                    if !matches!(step, Some(watch::Step::Events(_))) {
                        puts.clear();
                    }
                }
            }
        }
    }
}
