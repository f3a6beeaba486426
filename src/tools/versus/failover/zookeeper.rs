//! The clients for ZooKeeper. Each client knows all servers, and fails over by itself.

use anyhow::Result;
use tokio::task::JoinSet;
use zookeeper_client::{Acls, AddWatchMode, Client, CreateMode, CreateOptions, Error, EventType, SessionState};

use crate::{
    board::{Board, Kind},
    settings::{CLIENTS, KEYS, PAUSE, TTL},
};

const PERSISTENT: CreateOptions<'static> = CreateMode::Persistent.with_acls(Acls::anyone_all());
const EPHEMERAL_SEQUENTIAL: CreateOptions<'static> = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());

/// Maximum number of attempts to create a parent node.
const ATTEMPTS: usize = 40;

pub async fn begin(endpoints: &[String], board: &Board, clients: &mut JoinSet<()>) -> Result<()> {
    let all = endpoints.join(",");
    let connect = || Client::connector().with_session_timeout(TTL).connect(&all);
    let directory = format!("/{}", KEYS.trim_end_matches('/'));
    let first = connect().await?;
    for number in 0..CLIENTS {
        let (key, queue) = (format!("{directory}/{number}"), format!("/failover-{number}"));
        make(&first, &key).await?;
        make(&first, &queue).await?;
        clients.spawn(write(connect().await?, key, board.clone()));
        clients.spawn(take(connect().await?, queue, board.clone()));
    }
    clients.spawn(watch(connect().await?, directory, board.clone()));
    Ok(())
}

/// Creates a node. It retries, because servers that have just started may drop a connection.
async fn make(client: &Client, path: &str) -> Result<(), Error> {
    for _ in 0..ATTEMPTS {
        match client.mkdir(path, &PERSISTENT).await {
            Err(Error::ConnectionLoss) => tokio::time::sleep(PAUSE * 50).await,
            other => return other,
        }
    }
    Err(Error::ConnectionLoss)
}

async fn write(client: Client, key: String, board: Board) {
    loop {
        match client.set_data(&key, &[0x5a; 256], None).await {
            Ok(_) => board.note(Kind::Write),
            Err(_) => board.note(Kind::Failure),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Takes an uncontended lock in a loop. Deletes any nodes that a failed attempt has left behind.
async fn take(client: Client, queue: String, board: Board) {
    loop {
        match once(&client, &queue, &board).await {
            Ok(()) => {}
            Err(_) => {
                board.note(Kind::Failure);
                for left in client.list_children(&queue).await.unwrap_or_default() {
                    let _ = client.delete(&format!("{queue}/{left}"), None).await;
                }
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn once(client: &Client, queue: &str, board: &Board) -> Result<(), Error> {
    let (_, sequence) = client.create(&format!("{queue}/claim-"), b"", &EPHEMERAL_SEQUENTIAL).await?;
    let mine = format!("claim-{sequence}");
    if client.list_children(queue).await?.iter().min() != Some(&mine) {
        // An earlier, failed attempt has left its node ahead of this attempt's node in the queue.
        return Err(Error::NodeExists);
    }
    board.note(Kind::Grant);
    client.delete(&format!("{queue}/{mine}"), None).await
}

/// Watches the writers' keys. Sets the watch again after a reconnect, because a reconnect can lose
/// it.
async fn watch(client: Client, directory: String, board: Board) {
    loop {
        if let Ok(mut watcher) = client.watch(&directory, AddWatchMode::PersistentRecursive).await {
            let mut broken = false;
            loop {
                let event = watcher.changed().await;
                match event.event_type {
                    EventType::NodeDataChanged => board.note(Kind::Event),
                    EventType::Session if event.session_state.is_terminated() => return,
                    EventType::Session if event.session_state == SessionState::Disconnected => broken = true,
                    EventType::Session if broken => break,
                    _ => {}
                }
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
