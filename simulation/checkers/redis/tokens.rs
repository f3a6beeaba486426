//! Each new value of a Redis string has a higher token than all earlier values, and renewals keep
//! the token. The `redis_linearizable` checker compares the replies to `RINGFENCE.TOKEN` with these
//! tokens.

use super::replay::Replay;
use crate::{
    checkers::{Findings, facts::Facts},
    history::redis::Value,
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let replay = Replay::of(facts);
    for (key, changes) in &replay.changes {
        let mut highest = 0;
        for change in changes {
            let Some(after) = change.after else { continue };
            let Value::Text(holder) = &after.value else { continue };
            let (at, token) = (replay.log[change.position].at, after.token);
            let is_renewal = change.before.is_some_and(|before| before.value == after.value);
            if is_renewal && token != highest {
                findings
                    .broken(at, format!("{key}: a renewal changed the token of {holder} from {highest} to {token}"));
            } else if !is_renewal && token <= highest {
                findings.broken(at, format!("{key}: the new holder {holder} has token {token}, after token {highest}"));
            }
            highest = highest.max(token);
        }
    }
}
