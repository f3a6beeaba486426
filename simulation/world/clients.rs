//! Creates clients, and polls for conditions that clients can observe.

use std::time::Duration;

use ringfence_client::{Client, Error, MemberStatus};

use super::addresses::{CLIENT_PORT, address};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The timeout of a wait, in simulated time.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a server's client URL.
#[must_use]
pub fn endpoint(id: u64) -> String {
    format!("http://{}", address(id, CLIENT_PORT))
}

/// Creates a client that knows these servers. Call it only on a client's machine; see
/// [`super::World::spawn_on_client`].
pub fn client(servers: &[u64], deadline: Duration) -> Result<Client, String> {
    let endpoints = servers.iter().map(|id| endpoint(*id));
    Client::builder(endpoints).deadline(deadline).build().map_err(|error| error.to_string())
}

/// Asks a server for its status.
pub async fn status(id: u64) -> Result<MemberStatus, String> {
    let reply = client(&[id], Duration::from_secs(2))?.cluster().status(true).await;
    let status = reply.map_err(|error| error.to_string())?;
    status.members.into_iter().next().ok_or_else(|| "a status without a member".to_owned())
}

/// Takes a backup, and returns its file.
pub(crate) async fn backup_file(client: &Client) -> Result<Vec<u8>, Error> {
    let (mut backup, mut file) = (client.cluster().backup().await?, Vec::new());
    while let Some(part) = backup.next().await? {
        file.extend_from_slice(&part);
    }
    Ok(file)
}

/// Polls until `poll` succeeds.
///
/// # Errors
/// The last error of `poll`, if it still fails after a minute of simulated time.
pub async fn until<T, F>(what: &str, mut poll: impl FnMut() -> F) -> Result<T, String>
where
    F: Future<Output = Result<T, String>>,
{
    let time = madsim::time::TimeHandle::current();
    let begun = time.elapsed();
    loop {
        let last = match poll().await {
            Ok(found) => return Ok(found),
            Err(last) => last,
        };
        if time.elapsed() - begun > TIMEOUT {
            return Err(format!("waited {TIMEOUT:?} for {what}; last error: {last}"));
        }
        madsim::time::sleep(POLL_INTERVAL).await;
    }
}
