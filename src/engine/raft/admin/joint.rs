//! Builds the joint configuration with which every change of voters begins.
//!
//! openraft skips that step when one voter comes or goes. Two voters of four could then remove a
//! third by themselves, and go on without the other two. Earlier versions take both steps, and
//! `docs/decisions/members.md` assumes them.

use std::collections::BTreeMap;

use openraft::{ChangeMembers, Membership};
use ringfence_consensus::AdminError;

use crate::types::{Addresses, StoredMembership};

/// Returns the joint configuration that must precede `change`, if that alters the voters.
///
/// # Errors
/// If a new voter is no member.
pub(super) fn before(
    current: &StoredMembership,
    change: &ChangeMembers<u64, Addresses>,
) -> Result<Option<Membership<u64, Addresses>>, AdminError> {
    let Some(old) = current.get_joint_config().last() else { return Ok(None) };
    let new = match change {
        ChangeMembers::AddVoterIds(ids) => old | ids,
        ChangeMembers::RemoveVoters(ids) => old - ids,
        ChangeMembers::ReplaceAllVoters(ids) => ids.clone(),
        _ => return Ok(None),
    };
    if new == *old {
        return Ok(None);
    }
    // An unfinished change may have left a voter that is in neither set.
    let stays = |id: &u64| old.contains(id) || new.contains(id) || current.voter_ids().all(|voter| voter != *id);
    let members: BTreeMap<_, _> =
        current.nodes().filter(|(id, _)| stays(id)).map(|(id, addresses)| (*id, addresses.clone())).collect();
    if let Some(unknown) = new.iter().find(|id| !members.contains_key(id)) {
        return Err(AdminError::MemberUnknown(*unknown));
    }
    Membership::new(vec![old.clone(), new], members).map(Some).map_err(|error| AdminError::Unknown(error.to_string()))
}
