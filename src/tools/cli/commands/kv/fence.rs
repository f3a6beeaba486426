//! Makes a write depend on locks: the one in `--holds`, and those of the enclosing `run` and `once`
//! commands.

use ringfence_client::{Op, OpResult, Txn, TxnResult};

use super::common::odd_answer;
use crate::args::kv::FenceArgs;
use crate::child::environment::{self, Surrounding};
use crate::context::Context;
use crate::output::escape;
use crate::output::failure::Failure;

/// The tokens that must hold their locks for a write to be applied.
pub struct Fence {
    tokens: Vec<(String, u64)>,
    has_enclosing: bool,
}

impl Fence {
    pub async fn new(context: &Context, holds: Option<&(String, u64)>, args: FenceArgs) -> Result<Self, Failure> {
        let enclosing = if args.unfenced { Vec::new() } else { enclosing_in_this_cluster(context).await? };
        let has_enclosing = !enclosing.is_empty();
        let mut tokens: Vec<_> = enclosing.into_iter().map(|claim| (claim.name, claim.token)).collect();
        tokens.extend(holds.filter(|holds| !tokens.contains(holds)).cloned());
        Ok(Self { tokens, has_enclosing })
    }

    pub fn is_empty(&self) -> bool {
        self.tokens.is_empty()
    }

    /// Commits a transaction that has no comparisons of its own. Fails unless all tokens hold.
    pub async fn commit(&self, context: &Context, txn: Txn) -> Result<TxnResult, Failure> {
        let txn = self.tokens.iter().fold(txn, |txn, (name, token)| txn.when_holds(name, *token));
        match context.client.kv_for_single_write().txn(txn).await {
            Ok(result) if result.succeeded => Ok(result),
            Ok(_) => Err(self.not_held()),
            Err(error) if self.has_enclosing && error.kind() == "FORBIDDEN" => Err(Failure::from(error)
                .next("ask an admin for the right; if it is the right to check an enclosing lock, --unfenced writes without that check")),
            Err(error) => Err(error.into()),
        }
    }

    /// Applies one operation. Fails unless all tokens hold.
    pub async fn apply(&self, context: &Context, op: Op) -> Result<OpResult, Failure> {
        self.commit(context, Txn::new().then(op)).await?.results.pop().ok_or_else(odd_answer)
    }

    fn not_held(&self) -> Failure {
        let describe =
            |(name, token): &(String, u64)| format!("token {token} doesn't hold `{}`", escape(name.as_bytes()));
        let causes: Vec<_> = self.tokens.iter().map(describe).collect();
        let next = match self.has_enclosing {
            true => {
                "writes under `run` and `once` need their locks; to write without those, as in a clean-up, add --unfenced"
            }
            false => "`ringfence lock show NAME` shows its current owner",
        };
        Failure::no("NOT_HELD", format!("{}; nothing was written", causes.join(", or "))).next(next)
    }
}

/// Leaves out the claims that are known to belong to another cluster. A claim that was made at the
/// same endpoints always counts, because a restore changes the cluster's instance id.
async fn enclosing_in_this_cluster(context: &Context) -> Result<Vec<Surrounding>, Failure> {
    let mut claims = environment::surrounding();
    let may_be_foreign = |claim: &Surrounding| claim.instance.is_some() && claim.endpoints != context.endpoints.0;
    if claims.iter().any(may_be_foreign) {
        context.client.cluster().status(true).await?;
        let instance = environment::instance(&context.client);
        claims.retain(|claim| !may_be_foreign(claim) || instance.is_none() || claim.instance == instance);
    }
    Ok(claims)
}
