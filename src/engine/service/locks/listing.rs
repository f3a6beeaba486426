//! Lists the claims of renewed sessions.
//!
//! All renewals of a batch get their answers at once. For 100 000 sessions, their lists would keep
//! the runtime from Raft's heartbeats, so the long ones are built on a blocking thread.

use ringfence_core::{Revision, SessionId, State, Token, query::Stats};
use ringfence_replica::Replica;

/// The claims of a session, each with its token and whether it owns its lock.
pub type Claims = Vec<(Token, bool)>;

/// Maximum number of keys that one renewal searches for claims.
const KEYS_MAX: usize = 20_000;
/// More sessions or keys than this make a listing long.
const SHORT_MAX: usize = 100;

pub(super) fn is_long(state: &State, ids: &[SessionId]) -> bool {
    ids.len() > SHORT_MAX || ids.iter().map(|id| state.claims_of(*id).0).sum::<usize>() > SHORT_MAX
}

/// Returns each session's claims, or `None` for a session whose keys would exceed [`KEYS_MAX`], and
/// the revision that has them.
///
/// It takes its own clone of the state, so that no clone waits for a thread or an answer. While a
/// clone exists, each entry copies all the nodes that it changes.
pub(super) fn list(replica: &Replica, ids: &[SessionId]) -> (Vec<Option<Claims>>, Revision) {
    let (_, state) = replica.state();
    let mut keys_left = KEYS_MAX;
    let claims_of = |id: &SessionId| {
        let (keys, claims) = state.claims_of(*id);
        keys_left = keys_left.checked_sub(keys)?;
        Some(claims.collect())
    };
    (ids.iter().map(claims_of).collect(), state.read(&Stats).unwrap_or_default().revision)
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

    #[tokio::test(start_paused = true)]
    async fn a_listing_takes_the_state_only_when_its_turn_has_come() {
        let (cluster, service) = service_at(LEVEL_NEWEST);
        cluster.apply((1..=1000).map(|id| open(id, 60_000)));
        let busy = service.member().reader.long().listing_turn().await;
        let meanwhile = async {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            cluster.apply([Command::Claim(Claim::new("lock", SessionId(1)))]);
            drop(busy);
        };
        let (renewed, ()) = tokio::join!(service.renew_with_claims((1..=1000).map(SessionId).collect()), meanwhile);
        let (_, claims, header) = renewed.unwrap();
        assert_eq!(claims[0], Some(vec![(header.revision, true)]));
    }
}
