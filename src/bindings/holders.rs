//! Lists the holders of any lock. For the test kit, it also releases their claims by force.

use ringfence_client::{Claim, Error, LockMode};

use crate::{arguments::Arguments, connection::Connection, failure::Result, value::Value};

pub async fn list(mut arguments: Arguments) -> Result<Value> {
    let client = arguments.target()?.require::<Connection>()?.client()?;
    let owners = client.locks().owners(arguments.nonempty("name")?).await?;
    Ok(Value::List(owners.into_iter().map(describe).collect()))
}

fn describe(claim: Claim) -> Value {
    Value::map([
        ("owner", claim.session_owner.into()),
        ("token", claim.token.into()),
        ("value", claim.value.into()),
        ("session", Value::session(claim.session)),
        ("shared", Value::Bool(claim.mode != LockMode::Exclusive)),
        ("since", claim.granted_wall_ms.into()),
    ])
}

/// Releases the claims of all owners by force, or only the claim with `token`. Returns the tokens
/// of the released claims.
pub async fn revoke(mut arguments: Arguments) -> Result<Value> {
    let locks = arguments.target()?.require::<Connection>()?.client()?.locks();
    let (name, token) = (arguments.nonempty("name")?, arguments.optional("token", Arguments::integer)?);
    // Run the releases in a separate task, so that they always finish. The caller may itself hold
    // the lock, and losing the lock may interrupt the caller and cancel this call.
    let revoked = tokio::spawn(async move {
        let mut tokens: Vec<_> = locks.owners(&name).await?.iter().map(|claim| claim.token).collect();
        tokens.retain(|owner| token.is_none_or(|token| token == *owner));
        for token in &tokens {
            match locks.force_release(&name, *token).await {
                Ok(_) | Err(Error::NotHeld { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(tokens)
    });
    Ok(revoked.await.unwrap_or(Err(Error::Closed))?.into())
}
