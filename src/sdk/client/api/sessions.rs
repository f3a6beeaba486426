//! Inspects and closes any client's sessions.

use ringfence_proto::v1;

use super::{
    convert::session_info,
    types::{Page, SessionDescription, SessionInfo},
};
use crate::{
    call::{Error, Failure, Result, Safety, SessionId},
    session::Client,
};

/// Sessions, as operators see them. From [`Client::sessions`].
#[derive(Clone, Debug)]
pub struct Sessions {
    client: Client,
}

impl Client {
    /// Returns the API to inspect and close any client's sessions.
    pub fn sessions(&self) -> Sessions {
        Sessions { client: self.clone() }
    }
}

impl Sessions {
    /// One session and the keys bound to it.
    ///
    /// # Errors
    /// [`Error::SessionLost`] if no session has this id.
    pub async fn describe(&self, id: SessionId) -> Result<SessionDescription> {
        let (consistency, min_revision) = self.client.consistency();
        let request = v1::SessionDescribeRequest { session_id: id, consistency, min_revision };
        let plan = self.client.read("describe session").about(id, 0);
        let body = self.client.call(plan, request).await?.body;
        let session = body
            .session
            .ok_or_else(|| Error::Protocol { message: "describe session: the answer holds no session".to_owned() })?;
        Ok(SessionDescription { session: session_info(session), keys: body.keys })
    }

    /// Lists the sessions whose ids are greater than `after`, in order. Pass 0 to start at the
    /// beginning. `limit` caps the list's length (1 to 1000; 0 means 1000).
    ///
    /// # Errors
    /// The errors of any read.
    pub async fn list(&self, after: SessionId, limit: u32) -> Result<Page<SessionInfo>> {
        let (consistency, min_revision) = self.client.consistency();
        let request = v1::SessionListRequest { after, limit, consistency, min_revision };
        let body = self.client.call(self.client.read("list sessions"), request).await?.body;
        Ok(Page { items: body.sessions.into_iter().map(session_info).collect(), more: body.more })
    }

    /// Closes any client's session. Returns the number of keys and claims deleted with it.
    ///
    /// # Errors
    /// [`Error::SessionLost`] if no session has this id.
    pub async fn close(&self, id: SessionId) -> Result<u64> {
        let request = v1::SessionCloseRequest { session_id: id, outcome: None };
        let plan = self.client.write("close session", Safety::Idempotent).about(id, 0);
        match self.client.call(plan, request).await {
            Ok(answer) => Ok(answer.body.deleted),
            // An earlier attempt of this call closed the session. The number of deleted keys is
            // unknown.
            Err(Failure { error: Error::SessionLost { .. }, repeated: true }) => Ok(0),
            Err(failure) => Err(failure.error),
        }
    }
}
