//! Names the author of a caller's writes, for the history of keys.

use ringfence_core::{Writer, levels::LEVEL_AUTHORS, limits::PRINCIPAL_BYTES_MAX};

use super::principal::Principal;
use crate::member::Member;

/// Returns `None` while the cluster's level has no authors.
pub(crate) fn writer(member: &Member, principal: &Principal) -> Option<Writer> {
    if member.replica.level() < LEVEL_AUTHORS {
        return None;
    }
    let user = principal.author();
    let user = user[..user.floor_char_boundary(PRINCIPAL_BYTES_MAX)].to_owned();
    Some(Writer { address: principal.address(), user, is_machine: principal.has_the_machine() })
}
