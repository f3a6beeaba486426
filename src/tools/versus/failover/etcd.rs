//! The clients for etcd's API. Repeating clients know all endpoints, and soon give a call up. A
//! plain writer calls one endpoint, and waits for each answer.

use std::{future::Future, time::Duration};

use anyhow::Result;
use etcd_client::{Client, ConnectOptions, Error, LockOptions, PutOptions, WatchOptions};
use tokio::{task::JoinSet, time::timeout};

use crate::{
    board::{Board, Kind},
    settings::{CALL_TIMEOUT, CLIENTS, KEYS, PAUSE, PLAIN_TIMEOUT, TTL},
};

pub async fn begin(endpoints: &[String], board: &Board, clients: &mut JoinSet<()>) -> Result<()> {
    let connect = || {
        let options = ConnectOptions::new().with_connect_timeout(Duration::from_secs(1));
        Client::connect(endpoints, Some(options))
    };
    for number in 0..CLIENTS {
        clients.spawn(write(connect().await?, number, board.clone()));
        clients.spawn(take(connect().await?, number, board.clone()));
    }
    clients.spawn(watch(connect().await?, board.clone()));
    for (index, endpoint) in endpoints.iter().enumerate() {
        clients.spawn(write_plainly(Client::connect([endpoint], None).await?, index, board.clone()));
    }
    Ok(())
}

/// Returns a call's result, or `None` if it failed or timed out.
async fn done<T>(call: impl Future<Output = Result<T, Error>>) -> Option<T> {
    timeout(CALL_TIMEOUT, call).await.ok()?.ok()
}

async fn write(mut client: Client, number: usize, board: Board) {
    let key = format!("{KEYS}{number}");
    loop {
        if done(client.put(key.clone(), vec![0x5a; 256], None::<PutOptions>)).await.is_some() {
            board.note(Kind::Write);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn write_plainly(mut client: Client, endpoint: usize, board: Board) {
    // The watcher doesn't see this key, so it measures the same writers on every system.
    let key = format!("plain/{endpoint}");
    loop {
        match timeout(PLAIN_TIMEOUT, client.put(key.clone(), vec![0x5a; 256], None)).await {
            Ok(Ok(_)) => board.note(Kind::PlainWrite(endpoint)),
            _ => board.note(Kind::PlainFailure(endpoint)),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn take(mut client: Client, number: usize, board: Board) {
    let name = format!("failover-{number}");
    let mut lease = None;
    loop {
        tokio::time::sleep(PAUSE).await;
        let Some(id) = lease else {
            let seconds = i64::try_from(TTL.as_secs()).unwrap_or(i64::MAX);
            lease = done(client.lease_grant(seconds, None)).await.map(|granted| granted.id());
            continue;
        };
        match done(client.lock(name.clone(), Some(LockOptions::new().with_lease(id)))).await {
            Some(held) => {
                board.note(Kind::Grant);
                let _ = done(client.unlock(held.key())).await;
                // Renew the lease each time the lock is granted, which is often enough to keep the
                // lease alive.
                if let Some((mut keeper, _)) = done(client.lease_keep_alive(id)).await {
                    let _ = done(keeper.keep_alive()).await;
                }
            }
            // Revoke the lease to drop its claim, which would block the next attempt.
            None => {
                revoke(&mut client, id).await;
                lease = None;
            }
        }
    }
}

/// Repeats the call until a member has answered it.
async fn revoke(client: &mut Client, lease: i64) {
    loop {
        match timeout(CALL_TIMEOUT, client.lease_revoke(lease)).await {
            Ok(Ok(_)) => return,
            Ok(Err(error)) if error.to_string().contains("lease not found") => return,
            _ => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Watches the writers' keys, and restarts the watch when its stream ends.
async fn watch(mut client: Client, board: Board) {
    loop {
        if let Some(mut events) = done(client.watch(KEYS, Some(WatchOptions::new().with_prefix()))).await {
            // The writers write constantly, so a stream that is silent for a second is broken.
            while let Ok(Ok(Some(message))) = timeout(Duration::from_secs(1), events.message()).await {
                if !message.events().is_empty() {
                    board.note(Kind::Event);
                }
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
