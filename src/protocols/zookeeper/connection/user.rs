//! Makes a connection act for the user of its SASL login, for as long as that user exists.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use futures::FutureExt as _;
use ringfence_service::ServiceError;

use super::{Connection, unavailable};
use crate::client::Closed;

impl Connection<'_> {
    /// Follows the login and the rules. Returns whether the connection's requests may go on.
    pub(super) fn follow_user(&mut self, context: &mut Context<'_>) -> Result<bool, Closed> {
        let Some(login) = &self.login.sasl_user else { return Ok(true) };
        let now = Some((self.frontend.replica.rules().rules, self.frontend.replica.level()));
        if self.adoption.is_none() && self.user_looked_up != now {
            self.user_looked_up = now;
            let service = self.connected.for_sasl_login(login).unwrap_or_else(|| self.connected.clone());
            self.socket.meter = service.meter().clone();
            self.lease.service = service.clone();
            self.service = Arc::new(service);
            let (service, client) = (self.service.clone(), self.client.clone());
            self.adoption = Some(async move { service.adopt_session(client.session, client.connection).await }.boxed());
        }
        let Some(adoption) = &mut self.adoption else { return Ok(true) };
        let Poll::Ready(adopted) = adoption.poll_unpin(context) else { return Ok(false) };
        self.adoption = None;
        if let Err(error @ ServiceError::Full { .. }) = &adopted {
            self.frontend.log.closing(self.client.address, error);
        }
        adopted.map(|()| true).map_err(unavailable)
    }
}
