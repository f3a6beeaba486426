//! Raw gRPC calls to our own API, as programs in other languages make them.

use std::time::Duration;

use bytes::Bytes;
use ringfence_proto::v1::{
    Claim, ElectionCampaignRequest, ElectionResignRequest, LockAcquireRequest, LockMode, LockReleaseRequest,
    LockTryAcquireRequest, SessionCloseRequest, SessionOpenRequest, SessionRenewRequest,
    election_client::ElectionClient, lock_client::LockClient, session_client::SessionClient,
};
use tonic::Status;

use super::calls::GrpcCaller;

/// The suffix of this worker's claims. A suffix distinguishes claims that one session makes on the
/// same name.
const SUFFIX: Bytes = Bytes::from_static(b"plain");
/// The claims' value.
const VALUE: Bytes = Bytes::from_static(b"by plain calls");

impl GrpcCaller {
    /// Opens a session, and returns its id and TTL.
    pub(super) async fn open(self, ttl: Duration) -> Result<(u64, Duration), Status> {
        let question = SessionOpenRequest { ttl_ms: ttl.as_millis() as u64, owner: "plain".to_owned(), claim: None };
        let opened =
            self.ask(question, |channel, request| async move { SessionClient::new(channel).open(request).await });
        opened.await.map(|opened| (opened.session_id, Duration::from_millis(opened.ttl_ms)))
    }

    /// Renews a session. Returns whether the session is alive, or `None` if the answer doesn't
    /// mention the session.
    pub(super) async fn renew_once(self, session: u64) -> Result<Option<bool>, Status> {
        let question = SessionRenewRequest { session_ids: vec![session], request: 0 };
        let renewed =
            self.ask(question, |channel, request| async move { SessionClient::new(channel).renew_once(request).await });
        let renewals = renewed.await?.renewals;
        Ok(renewals.iter().find(|renewal| renewal.session_id == session).map(|renewal| renewal.alive))
    }

    pub(super) async fn close(self, session: u64) -> Result<(), Status> {
        let question = SessionCloseRequest { session_id: session };
        self.ask(question, |channel, request| async move { SessionClient::new(channel).close(request).await }).await?;
        Ok(())
    }

    /// Waits for a lock until the timeout, and returns its token.
    pub(super) async fn acquire(self, name: Bytes, session_id: u64) -> Result<u64, Status> {
        let question = LockAcquireRequest {
            name,
            session_id,
            suffix: SUFFIX,
            mode: LockMode::Exclusive.into(),
            value: VALUE,
            wait_ms: self.wait_ms(),
            ..LockAcquireRequest::default()
        };
        let taken =
            self.ask(question, |channel, request| async move { LockClient::new(channel).acquire(request).await });
        token(taken.await?.claim)
    }

    /// Takes a lock if it is free.
    pub(super) async fn try_acquire(self, name: Bytes, session_id: u64) -> Result<u64, Status> {
        let question = LockTryAcquireRequest {
            name,
            session_id,
            suffix: SUFFIX,
            mode: LockMode::Exclusive.into(),
            value: VALUE,
            ..LockTryAcquireRequest::default()
        };
        let taken =
            self.ask(question, |channel, request| async move { LockClient::new(channel).try_acquire(request).await });
        token(taken.await?.claim)
    }

    /// Releases a lock. The claim is identified by `token` if there is one, and otherwise by its
    /// suffix.
    pub(super) async fn release(self, name: Bytes, session_id: u64, token: Option<u64>) -> Result<(), Status> {
        let (token, suffix) = token.map_or((0, SUFFIX), |token| (token, Bytes::new()));
        let question = LockReleaseRequest { name, session_id, token, suffix };
        self.ask(question, |channel, request| async move { LockClient::new(channel).release(request).await }).await?;
        Ok(())
    }

    /// Campaigns until the timeout, and returns the leader's token.
    pub(super) async fn campaign(self, name: Bytes, session_id: u64) -> Result<u64, Status> {
        let wait_ms = self.wait_ms();
        let question = ElectionCampaignRequest { name, session_id, suffix: SUFFIX, value: VALUE, wait_ms, attempt: 0 };
        let won =
            self.ask(question, |channel, request| async move { ElectionClient::new(channel).campaign(request).await });
        token(won.await?.claim)
    }

    pub(super) async fn resign(self, name: Bytes, session_id: u64, token: u64) -> Result<(), Status> {
        let question = ElectionResignRequest { name, session_id, token };
        self.ask(question, |channel, request| async move { ElectionClient::new(channel).resign(request).await })
            .await?;
        Ok(())
    }

    /// Returns the timeout to send to the server. It is a little shorter than the caller's own
    /// timeout, so that sometimes one timeout expires first and sometimes the other.
    fn wait_ms(self) -> u64 {
        (self.patience.as_millis() as u64 * 9 / 10).max(1)
    }
}

fn token(claim: Option<Claim>) -> Result<u64, Status> {
    claim.map(|claim| claim.token).ok_or_else(|| Status::internal("an answer without a claim"))
}
