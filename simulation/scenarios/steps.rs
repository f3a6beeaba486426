//! Steps that several scenarios share.

use std::time::Duration;

use ringfence_client::{Client, LockGuard};
use ringfence_consensus::AlarmKind;
use ringfence_probes::hooks::Happening;
use tokio::sync::mpsc::UnboundedReceiver;

use crate::{
    history::Time,
    world::{World, client, clients::backup_file, member, status, until},
};

pub(super) const DEADLINE: Duration = Duration::from_secs(10);
/// The machine from which a scenario observes all servers. Its links are never cut.
pub(super) const ABOVE: u32 = 3;

/// Asks the cluster to add the server `id` and make it a voter. Sends the requests to the server
/// `through`.
pub(super) async fn add_voter(world: &World, through: u64, id: u64) -> Result<(), String> {
    let member = member(id);
    let add = async move {
        let cluster = client(&[through], DEADLINE)?.cluster();
        cluster.add_learner(id, &member.client_address, &member.peer_address).await.map_err(said)?;
        until("the promotion", || async { cluster.promote(id, false).await.map(drop).map_err(said) }).await
    };
    world.on_client(ABOVE, add).await
}

/// Like [`add_voter`], for a cluster that outgrows its founder's settings. The cluster must refuse
/// the promotion until the operator forces it.
pub(super) async fn force_voter(world: &World, through: u64, id: u64) -> Result<(), String> {
    let member = member(id);
    let add = async move {
        let cluster = client(&[through], DEADLINE)?.cluster();
        cluster.add_learner(id, &member.client_address, &member.peer_address).await.map_err(said)?;
        let is_refused = || async {
            match cluster.promote(id, false).await {
                Err(ringfence_client::Error::Refused { reason, .. }) if reason == "UNSAFE_FOUNDING" => Ok(()),
                other => Err(format!("{other:?}")),
            }
        };
        until("the refusal of the promotion", is_refused).await?;
        until("the promotion", || async { cluster.promote(id, true).await.map(drop).map_err(said) }).await
    };
    world.on_client(ABOVE, add).await
}

/// Removes a member, and waits until the cluster no longer lists it.
pub(super) async fn remove(client: &Client, id: u64) -> Result<(), String> {
    let remove = move |client: Client| async move { client.cluster().remove(id, false).await.map(drop) };
    retried("removing", client, remove, |members| !members.contains(&id)).await
}

/// Retries an operation until the cluster has the wanted members.
pub(super) async fn retried<F: Future<Output = Result<(), ringfence_client::Error>>>(
    what: &str,
    client: &Client,
    work: impl Fn(Client) -> F,
    done: impl Fn(&[u64]) -> bool,
) -> Result<(), String> {
    until(what, || async {
        let members = client.cluster().members().await.map_err(said)?;
        let ids: Vec<u64> = members.members.iter().map(|member| member.id).collect();
        if done(&ids) {
            return Ok(());
        }
        work(client.clone()).await.map_err(said)?;
        Err("not seen yet".to_owned())
    })
    .await
}

/// Waits until a server proposes a change of members.
pub(super) async fn members_proposed(mut happens: UnboundedReceiver<(Time, u64, Happening)>) {
    while happens.recv().await.is_some_and(|(.., happening)| happening != Happening::MembersProposed) {}
}

/// Takes a backup, and returns its file.
pub(super) async fn backup(servers: Vec<u64>) -> Result<Vec<u8>, String> {
    backup_file(&client(&servers, DEADLINE)?).await.map_err(said)
}

pub(super) async fn hold(servers: Vec<u64>, name: &str, ttl: Duration) -> Result<LockGuard, String> {
    client(&servers, DEADLINE)?.lock(name).ttl(ttl).acquire().await.map_err(said)
}

/// Hands leadership over, and returns the new leader.
pub(super) async fn transfer(servers: Vec<u64>, heir: Option<u64>) -> Result<u64, String> {
    client(&servers, DEADLINE)?.cluster().transfer_leader(heir).await.map_err(said)
}

/// Waits until a condition of the world holds.
pub(super) async fn until_true(what: &str, holds: impl Fn() -> bool) -> Result<(), String> {
    until(what, || std::future::ready(holds().then_some(()).ok_or_else(|| "not yet".to_owned()))).await
}

/// Waits until a server reports an alarm of this kind.
pub(super) async fn alarm(world: &World, id: u64, kind: AlarmKind) -> Result<(), String> {
    until_true(&format!("the alarm {} on server {id}", kind.name()), || world.has_alarm(id, kind)).await
}

/// Waits until these servers all follow the same leader, and that leader isn't the server `not`.
/// Returns the leader's id.
pub(super) async fn agreed(servers: Vec<u64>, not: u64) -> Result<u64, String> {
    until("a leader", || one_leader(servers.clone(), not)).await
}

async fn one_leader(servers: Vec<u64>, not: u64) -> Result<u64, String> {
    let mut leaders = Vec::new();
    for id in servers {
        leaders.push(status(id).await?.leader);
    }
    match leaders.first() {
        Some(Some(leader)) if *leader != not && leaders.iter().all(|other| *other == Some(*leader)) => Ok(*leader),
        _ => Err(format!("they follow {leaders:?}")),
    }
}

/// Waits until all servers have the same applied index, and checks that their states agree.
pub(super) async fn same_state(servers: Vec<u64>) -> Result<(), String> {
    let states = until("the same applied index on all", || same_index(servers.clone())).await?;
    let first = states.first().ok_or("there are no servers")?;
    if states.iter().any(|state| state != first) {
        return Err(format!("states differ after the same entries: {states:?}"));
    }
    Ok(())
}

/// Returns each server's applied index and hash, or an error if the indexes differ.
pub(super) async fn same_index(servers: Vec<u64>) -> Result<Vec<(u64, u64)>, String> {
    let mut states = Vec::new();
    for id in servers {
        let status = status(id).await?;
        states.push((status.applied_index, status.state_hash));
    }
    let same = states.windows(2).all(|pair| pair[0].0 == pair[1].0);
    if same { Ok(states) } else { Err(format!("{states:?}")) }
}

pub(super) fn said(error: ringfence_client::Error) -> String {
    error.to_string()
}
