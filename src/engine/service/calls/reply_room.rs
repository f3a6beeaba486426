//! Lets the protocols that write to their own sockets share the member's budget for large answers.

use std::task::{Context, Poll};

use futures::{FutureExt as _, channel::oneshot};

use super::service::Service;
use crate::{
    errors::Result,
    reader::{AnswerPermit, Size},
};

/// The memory for a large reply. Keep it until the socket has taken the reply.
pub struct ReplyRoom {
    permit: AnswerPermit,
    /// `None` until the sending begins, because the time before that isn't the client's.
    stalled: Option<oneshot::Receiver<()>>,
    pub bytes: usize,
}

impl ReplyRoom {
    fn new(permit: AnswerPermit, bytes: usize) -> Self {
        Self { permit, stalled: None, bytes }
    }

    /// Notes that the socket has taken a piece of the reply.
    pub fn moved(&self) {
        self.permit.moved();
    }

    /// Resolves if the client has stopped reading while other replies wait. The connection must
    /// close then.
    pub fn poll_stalled(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let stalled = self.stalled.get_or_insert_with(|| {
            let (abort, stalled) = oneshot::channel();
            self.permit.on_stall(move || drop(abort));
            stalled
        });
        stalled.poll_unpin(context).map(drop)
    }
}

impl Service {
    /// Takes room for a reply of this size. A small reply needs none.
    ///
    /// # Errors
    /// If the reply must wait for [`Service::reply_room`].
    pub fn try_reply_room(&self, bytes: usize) -> Result<Option<ReplyRoom>> {
        Ok(self.member().reader.long().hold(bytes)?.map(|permit| ReplyRoom::new(permit, bytes)))
    }

    /// Waits for room for a reply of this size. Cancel safe.
    ///
    /// # Errors
    /// If too many answers wait.
    pub async fn reply_room(&self, bytes: usize) -> Result<Option<ReplyRoom>> {
        let permit = self.member().reader.long().wait_for(Size::Bytes(bytes)).await?;
        Ok(permit.map(|permit| ReplyRoom::new(permit, bytes)))
    }
}
