//! Makes a client's logins, and lets its calls wait for them.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use ringfence_proto::v1;

use super::{
    dispatcher::Dispatcher,
    error::Result,
    plan::Plan,
    verdict::{Subject, Verdict, classify},
};
use crate::wire::Address;

/// Half of a call's default deadline, so that a call that waits for the login can name an outage.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(5);

impl Dispatcher {
    /// Waits until the client has a token, if it logs in by itself. A wait or a watch has no
    /// `deadline`. Once the client has been logged in, those also outlast a refused password.
    /// Cancel safe.
    pub(crate) async fn logged_in(&self, deadline: Option<tokio::time::Instant>) -> Result<()> {
        match &self.login {
            Some(login) if !login.is_valid() => Box::pin(login.token_within(deadline)).await,
            _ => Ok(()),
        }
    }

    /// Whether a stream that began at `begun` may have ended for its token, which this client will
    /// replace. A member ends a watch for a new password as it does for a missing right.
    pub(crate) async fn may_lack_token(&self, address: &Address, begun: Instant) -> bool {
        let Some(login) = &self.login else { return false };
        let answer = self.member(address).ask(v1::AccessWhoAmIRequest {}, LOGIN_TIME_MAX).await;
        match answer.map_err(|status| self.with_renewed_token(classify(&status, Subject::default()), begun)) {
            Ok(_) | Err(Verdict::Final(_)) => login.has_logged_in_since(begun),
            Err(_) => true,
        }
    }

    /// Returns the task that makes the logins, if the client needs one. It ends with `self`.
    pub(crate) fn login_task(self: &Arc<Self>) -> Option<impl Future<Output = ()> + use<>> {
        let mut schedule = self.login.as_ref()?.schedule();
        let dispatcher = Arc::downgrade(self);
        Some(async move {
            while schedule.next().await {
                let Some(dispatcher) = dispatcher.upgrade() else { return };
                dispatcher.log_in().await;
            }
        })
    }

    async fn log_in(self: &Arc<Self>) {
        let Some(login) = &self.login else { return };
        let request = login.request();
        let plan = Plan::read("log in", tokio::time::Instant::now() + LOGIN_TIME_MAX).with_password();
        let answer = self.call(plan, |_| request.clone()).await;
        login.settle(&request, answer.map(|answer| answer.body.token).map_err(|failure| failure.error));
    }
}
