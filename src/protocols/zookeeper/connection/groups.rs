//! Sends a connection's writes to the log, one group at a time.

use std::task::{Context, Poll};

use futures::FutureExt as _;
use ringfence_core::{Command, RequestId, SessionId};
use ringfence_replica::Replica;
use ringfence_service::InOrder;

use super::{Connection, unavailable};
use crate::{client::Closed, quotas::Check, writes::Writer};

impl Connection<'_> {
    /// Proposes the queued writes that can be sent now. Returns whether it started anything.
    pub(super) fn start_group(&mut self, context: &mut Context<'_>) -> Result<bool, Closed> {
        if let Some(counting) = &mut self.counting {
            let Poll::Ready(counted) = counting.poll_unpin(context) else { return Ok(false) };
            self.counting = None;
            counted.map_err(unavailable)?;
        }
        let count = if self.group.is_some() { 0 } else { self.queue.count_ready() };
        if count == 0 || !self.follow_user(context)? {
            return Ok(false);
        }
        let (frontend, service, session) = (self.frontend, self.service.clone(), self.client.session);
        let mut writer = Writer::new(session, &self.login.ids, frontend.settings.container_ms);
        let mut quotas = Check::new(frontend);
        let commands = self.queue.next_group(count, &mut writer, &mut quotas);
        writer.exceeded.iter().for_each(|limit| frontend.log.limit(self.client.address, limit));
        self.counting = quotas.uncounted.map(|counter| {
            let (replica, service) = (frontend.replica.clone(), service.clone());
            async move { service.read_long(move || counter.count(&replica)).await }.boxed()
        });
        let closes = matches!(commands[..], [Command::CloseSession { .. }]);
        let first = RequestId { session, sequence: self.sequence };
        let connection = self.client.connection;
        let author = self.login.name.clone().map_or_else(|| service.clone(), |name| service.with_alias(name).into());
        let written = async move { author.write_in_order(commands, first, connection).await };
        assert!(self.group.is_none(), "a resent group could follow the next one");
        self.group = Some(if closes {
            // The reply to `closeSession` must follow the events for the deleted ephemeral nodes,
            // but it carries no revision to wait for. So the member catches up before it replies.
            Box::pin(async move {
                let done = written.await?;
                service.catch_up().await?;
                if done.replies.iter().all(Result::is_ok) {
                    session_ends(&frontend.replica, session).await;
                }
                Ok(done)
            })
        } else {
            written.boxed()
        });
        Ok(true)
    }

    pub(super) fn collect_group(&mut self, context: &mut Context<'_>) -> Result<(), Closed> {
        let Some(Poll::Ready(done)) = self.group.as_mut().map(|group| group.poll_unpin(context)) else { return Ok(()) };
        let InOrder { replies, next } = done.map_err(unavailable)?;
        (self.group, self.sequence) = (None, next);
        for error in replies.iter().filter_map(|reply| reply.as_ref().err()) {
            self.frontend.log.failed_write(self.client.address, error);
        }
        self.queue.finish_group(replies);
        Ok(())
    }
}

/// Waits until the last node of a closed session is deleted. Deleting the nodes of a large session
/// takes several log entries.
async fn session_ends(replica: &Replica, session: SessionId) {
    let pending = || {
        let (index, state) = replica.state();
        state.session_ref(session).map(|_| index)
    };
    while let Some(index) = pending() {
        replica.wait_applied(index + 1).await;
    }
}
