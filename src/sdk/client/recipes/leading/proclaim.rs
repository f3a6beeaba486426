//! Changes a leader's value. The write has a sequence number, so a delayed retry has no second
//! effect.

use std::time::Duration;

use ringfence_proto::v1;
use tokio::time::sleep;

use crate::{
    api::copy,
    call::{Error, Result, Safety, Token},
    session::Session,
};

/// The pause before retrying a proclamation, so that quick failures don't cause a busy loop.
const PAUSE: Duration = Duration::from_millis(100);

impl Session {
    /// Changes the value that observers see, for this session's claim with `token`. Retries while
    /// the session lasts, and takes effect only once.
    ///
    /// If the future is dropped, the change may still happen, even after a later change.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the claim is gone or is still waiting, [`Error::SessionLost`], and
    /// refusals.
    pub async fn proclaim(&self, name: impl AsRef<[u8]>, token: Token, value: impl AsRef<[u8]>) -> Result<()> {
        let (name, value) = (copy(name), copy(value));
        let number = self.number_write().await?;
        let request = v1::ElectionProclaimOnceRequest { name, request_id: Some(number.id), token, value };
        let retrying = async {
            while let Err(error) = self.proclaim_once(&request).await {
                if !matches!(error, Error::Unavailable { .. } | Error::Unknown { .. }) {
                    return Err(error);
                }
                sleep(PAUSE).await;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            result = retrying => result,
            _ = self.lost() => Err(Error::SessionLost { session: self.id() }),
        }
    }

    async fn proclaim_once(&self, request: &v1::ElectionProclaimOnceRequest) -> Result<()> {
        let client = self.client();
        let plan = client.write("proclaim", Safety::Idempotent).about(self.id(), request.token);
        client.call(plan, request.clone()).await?;
        Ok(())
    }
}
