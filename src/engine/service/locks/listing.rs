//! Lists the claims of renewed sessions.
//!
//! All renewals of a batch get their answers at once. For 100 000 sessions, their lists would keep
//! the runtime from Raft's heartbeats, so the long ones are built on a blocking thread.

use ringfence_core::{SessionId, State, Token};

/// The claims of a session, each with its token and whether it owns its lock.
pub type Claims = Vec<(Token, bool)>;

/// Maximum number of keys that one renewal searches for claims.
const KEYS_MAX: usize = 20_000;
/// More sessions or keys than this make a listing long.
const SHORT_MAX: usize = 100;

pub(super) fn is_long(state: &State, ids: &[SessionId]) -> bool {
    let keys = ids.iter().filter_map(|id| state.session_ref(*id)).map(|session| session.key_count());
    ids.len() > SHORT_MAX || keys.sum::<usize>() > SHORT_MAX
}

/// Returns each session's claims, or `None` for a session whose keys would exceed [`KEYS_MAX`].
pub(super) fn list(state: &State, ids: &[SessionId]) -> Vec<Option<Claims>> {
    let mut keys_left = KEYS_MAX;
    let claims_of = |id: &SessionId| {
        let Some(session) = state.session_ref(*id) else { return Some(Claims::new()) };
        keys_left = keys_left.checked_sub(session.key_count())?;
        let claims = session.keys().filter_map(|key| state.claim_ref(key));
        Some(claims.map(|claim| (claim.token, claim.granted_wall_ms.is_some())).collect())
    };
    ids.iter().map(claims_of).collect()
}

#[cfg(test)]
mod tests {
    use ringfence_core::{Claim, Command, Reply, levels::LEVEL_NEWEST};

    use super::*;
    use crate::fake::*;

    #[tokio::test(start_paused = true)]
    async fn only_long_listings_wait_for_their_thread_and_renewals_count_without_them() {
        let (cluster, service) = service_at(LEVEL_NEWEST);
        let ids: Vec<_> = (1..=1000).map(SessionId).collect();
        cluster.apply(ids.iter().map(|id| open(id.0, 60_000)));
        // Most locks get an owner and a waiter.
        let claims = ids.iter().map(|id| Command::Claim(Claim::new(format!("locks/{}", id.0 / 2), *id)));
        let listed = |reply| match reply {
            Reply::Claimed(claim) => Some(vec![(claim.token, claim.owner)]),
            other => panic!("{other:?}"),
        };
        let expected: Vec<_> = cluster.apply(claims).into_iter().map(listed).collect();
        assert_eq!(service.renew_with_claims(ids.clone()).await.unwrap().1, expected);

        let _busy = service.member().reader.long().listing_turn().await;
        assert_eq!(service.renew_with_claims(ids[..3].to_vec()).await.unwrap().1, expected[..3]);
        let (renewed, claims, _) = service.renew_with_claims(ids).await.unwrap();
        assert_eq!((renewed, claims), (vec![Some(60_000); 1000], vec![None; 1000]));
    }
}
