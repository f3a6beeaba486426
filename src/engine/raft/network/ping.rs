//! Tests whether small and large messages reach a member.

use ringfence_proto::peer::PingRequest;
use tonic::Status;

use super::pool::{Lane, Pool};

/// Larger than a jumbo frame.
const LARGE_BYTES: usize = 10_000;

/// Sends a message of this size. The caller sets the timeout.
pub async fn ping(pool: &Pool, to: u64, address: &str, lane: Lane, bytes: usize) -> Result<(), Status> {
    let request = PingRequest { sender: Some(pool.sender(to)), padding: vec![0; bytes].into() };
    let mut client = pool.client(address, lane)?;
    // The simulation tells large messages by their kind.
    #[cfg(madsim)]
    if bytes == 0 {
        return ask!("forward", to, client.ping(request)).await.map(drop);
    }
    ask!("ping", to, client.ping(request)).await.map(drop)
}

/// Whether a message of several packets arrives.
pub async fn passes_large(pool: &Pool, to: u64, address: &str) -> bool {
    ping(pool, to, address, Lane::Survey, LARGE_BYTES).await.is_ok()
}
