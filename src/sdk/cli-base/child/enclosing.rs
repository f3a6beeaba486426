//! The claims of the `run` commands that enclose this program.
//!
//! They fence its writes, and it passes them on to its own commands. But a daemon keeps its
//! environment after the `run` that started it has ended. So a new `run` drops each claim that its
//! holder has provably released after its command. A lost or doubtful claim stays.

use std::sync::Arc;

use parking_lot::Mutex;
use ringfence_client::{Client, Error, FenceClaim, Session};
use ringfence_proto::v1::{LockHistoryRequest, RecordedHold};

use super::environment::{self, Surrounding};
use crate::output::failure::Failure;

/// The holds in one page of a lock's history.
const PAGE: u32 = 100;

/// The enclosing claims. Clones share them.
#[derive(Clone)]
pub struct Enclosing {
    client: Client,
    endpoints: Vec<String>,
    claims: Arc<Mutex<Vec<Surrounding>>>,
}

impl Enclosing {
    /// `client` should have a short deadline, because a command's start waits for its answers.
    pub fn new(client: Client, endpoints: Vec<String>, claims: Vec<Surrounding>) -> Self {
        Self { client, endpoints, claims: Arc::new(Mutex::new(claims)) }
    }

    /// Whether no claim encloses this program.
    pub fn is_empty(&self) -> bool {
        self.claims.lock().is_empty()
    }

    /// Refuses to begin work that writes for a former holder.
    pub async fn require_held(&self) -> Result<(), Failure> {
        let ended = self.review().await;
        if ended.is_empty() { Ok(()) } else { Err(FenceClaim::refusal(&ended).into()) }
    }

    /// Returns the variable that passes the enclosing claims on to a command.
    pub async fn variable(&self) -> (&'static str, String) {
        self.review().await;
        environment::claims_variable(&self.claims.lock())
    }

    /// Returns the variables of a command that runs under these claims of `session`. The variable
    /// called `variable` gets the first claim's name.
    pub async fn variables(
        &self,
        variable: &'static str,
        session: &Session,
        set: &[(String, u64)],
    ) -> Vec<(&'static str, String)> {
        self.review().await;
        let outer = self.claims.lock().clone();
        environment::variables(variable, &self.endpoints, outer, session, set)
    }

    /// Drops the released claims, and returns the others that are known to have ended.
    async fn review(&self) -> Vec<FenceClaim> {
        let claims = self.claims.lock().clone();
        let mut ended = Vec::new();
        for claim in claims {
            let answer = self.client.locks().validate(&claim.name, claim.token).await;
            let fence = claim.fence(&self.endpoints);
            let is_foreign = fence.instance.is_some_and(|instance| Some(instance) != self.client.cluster_instance());
            if is_foreign || !answer.is_ok_and(|answer| !answer.owner) {
                continue;
            }
            match self.find_hold(&claim).await {
                // Only the holder's own release after its command has an outcome.
                Ok(Some(hold)) if !hold.lost && hold.outcome.is_some() => self.claims.lock().retain(|it| *it != claim),
                _ => ended.push(fence),
            }
        }
        ended
    }

    async fn find_hold(&self, claim: &Surrounding) -> Result<Option<RecordedHold>, Error> {
        let mut request = LockHistoryRequest { name: claim.name.clone().into(), limit: PAGE, ..Default::default() };
        loop {
            let mut page = self.client.locks().history_as_sent(request.clone()).await?;
            if let Some(hold) = page.holds.iter().find(|hold| claim.is(hold.session_id, hold.token)) {
                return Ok(Some(hold.clone()));
            }
            // The newest ends come first, and a hold ends after the revision that is its token.
            let may_follow = |last: &RecordedHold| last.ended.is_empty() || last.revision >= claim.token;
            request.before = page.holds.pop().filter(|last| page.more && may_follow(last));
            if request.before.is_none() {
                return Ok(None);
            }
        }
    }
}
