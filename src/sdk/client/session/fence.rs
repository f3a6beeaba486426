//! Makes all writes of a client depend on claims that another process holds. Only for the
//! `ringfence` command, under a `run`.
//!
//! A write of keys compares the tokens in its own transaction: see `api/kv.rs`. The other writes
//! can't compare anything, so the client checks the tokens just before them.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use ringfence_proto::v1;

use crate::{
    call::{Dispatcher, Error, Plan, Result, Safety, Token},
    wire::UnaryRequest,
};

/// A claim on which a client's writes depend.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct FenceClaim {
    /// The name of the lock or the election.
    pub name: String,
    /// The claim's token.
    pub token: Token,
    /// If set, the claim counts only in the cluster with this instance id.
    pub instance: Option<u64>,
}

impl FenceClaim {
    /// The refusal of a write because one of these claims has ended. It isn't [`Error::NotHeld`],
    /// because callers answer that by taking their own lock again.
    pub fn refusal<'a>(claims: impl IntoIterator<Item = &'a Self>) -> Error {
        let describe = |claim: &Self| format!("token {} doesn't hold `{}`", claim.token, claim.name.escape_debug());
        let causes: Vec<_> = claims.into_iter().map(describe).collect();
        let message = format!("{}; nothing was written", causes.join(", or "));
        Error::Refused { reason: "NOT_HELD".to_owned(), message, metadata: BTreeMap::new() }
    }
}

#[derive(Debug)]
pub(crate) struct Fence {
    claims: Vec<FenceClaim>,
    /// The claims in the client's cluster. They are chosen once, so that a restore lifts no fence.
    own: OnceLock<Vec<FenceClaim>>,
}

impl Fence {
    pub(super) fn of(claims: Vec<FenceClaim>) -> Option<Self> {
        (!claims.is_empty()).then(|| Self { claims, own: OnceLock::new() })
    }

    /// Whether a call must be checked first. A holder may always open a session, and release one of
    /// the fence's own claims.
    pub(super) fn covers<Q: UnaryRequest>(&self, plan: &Plan) -> bool {
        let is_own = || self.claims.iter().any(|claim| claim.token == plan.subject.token);
        plan.safety != Safety::Read && Q::METHOD != "open" && !(Q::METHOD == "release" && is_own())
    }

    /// Returns the claims that belong to the client's cluster. `read` is the plan for a question.
    pub(crate) async fn claims(&self, dispatcher: &Arc<Dispatcher>, read: Plan) -> Result<&[FenceClaim]> {
        if dispatcher.instance().is_none() && self.claims.iter().any(|claim| claim.instance.is_some()) {
            let request = v1::ClusterMembersRequest { consistency: v1::Consistency::Stale.into() };
            dispatcher.call(read, |_| request).await?;
        }
        let instance = dispatcher.instance();
        let is_own = |claim: &&FenceClaim| claim.instance.zip(instance).is_none_or(|(its, ours)| its == ours);
        Ok(self.own.get_or_init(|| self.claims.iter().filter(is_own).cloned().collect()))
    }

    /// Fails unless all claims hold now.
    pub(super) async fn check(&self, dispatcher: &Arc<Dispatcher>, read: Plan) -> Result<()> {
        for claim in self.claims(dispatcher, read).await? {
            let request = v1::LockValidateRequest {
                name: claim.name.clone().into(),
                token: claim.token,
                consistency: v1::Consistency::Linearizable.into(),
                min_revision: 0,
            };
            if !dispatcher.call(read, |_| request.clone()).await?.body.owner {
                return Err(FenceClaim::refusal([claim]));
            }
        }
        Ok(())
    }
}
