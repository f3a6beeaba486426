//! A lock's holder that dies together with the leader, and the waiter that then gets the lock. Both
//! use etcd's API.

use anyhow::Result;
use etcd_client::{Client, GetOptions, LockOptions};
use tokio::time::sleep;

use crate::{
    board::{Board, Kind},
    settings::{HOLDER_TTL, PAUSE, TTL},
};

/// Takes a lock and queues a waiter. Returns just after the holder's last renewal, which is the
/// worst moment for its death.
pub async fn begin(endpoints: &[String], number: usize, board: Board) -> Result<()> {
    let (mut holder, mut waiter) = (Client::connect(endpoints, None).await?, Client::connect(endpoints, None).await?);
    let name = format!("held-{number}");
    let holders_lease = holder.lease_grant(HOLDER_TTL.as_secs().try_into()?, None).await?.id();
    holder.lock(name.clone(), Some(LockOptions::new().with_lease(holders_lease))).await?;
    let lease = waiter.lease_grant(TTL.as_secs().try_into()?, None).await?.id();
    let claims = format!("{name}/");
    tokio::spawn(async move {
        while waiter.lock(name.clone(), Some(LockOptions::new().with_lease(lease))).await.is_err() {
            sleep(PAUSE).await;
        }
        board.note(Kind::Takeover);
    });
    while holder.get(claims.clone(), Some(GetOptions::new().with_prefix().with_count_only())).await?.count() < 2 {
        sleep(PAUSE).await;
    }
    let (mut keeper, mut answers) = holder.lease_keep_alive(holders_lease).await?;
    keeper.keep_alive().await?;
    answers.message().await?;
    Ok(())
}
