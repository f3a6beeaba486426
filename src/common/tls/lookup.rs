//! Looks up the host names of outgoing connections, with or without TLS.
//!
//! With a dead first name server, a lookup takes 5 s, which is longer than any connection attempt.
//! So a lookup outlives the attempt that began it, and the next attempt gets its result. While a
//! lookup is slow or fails, attempts use the name's last good addresses.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use hyper_util::client::legacy::connect::{HttpConnector, dns::Name};
use parking_lot::Mutex;
use tokio::{net::TcpStream, sync::watch, time::timeout};
use tower_service::Service;

/// How long an attempt waits for new addresses before it uses the last good ones.
const FRESH_WITHIN: Duration = Duration::from_millis(100);
/// A lookup that takes this long is logged.
const SLOW: Duration = Duration::from_secs(1);

type Found = Result<Vec<SocketAddr>, Arc<io::Error>>;

static HOSTS: Mutex<BTreeMap<String, Host>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Host {
    last_good: Option<Vec<SocketAddr>>,
    /// The running lookup and its process. A forked child doesn't inherit the lookup's thread.
    running: Option<(u32, watch::Receiver<Option<Found>>)>,
    was_slow: bool,
    /// How often a caller has asked for the next address.
    skipped: usize,
}

/// Opens a TCP connection to `host:port`. Cancel safe.
///
/// # Errors
/// The address is invalid, the name is unknown, or connecting fails.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parts.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "the address has no port"))?;
    let mut addresses = resolve(host.trim_matches(['[', ']']), ask_system).await?;
    addresses.iter_mut().for_each(|address| address.set_port(port));
    TcpStream::connect(addresses.as_slice()).await
}

/// Waits until the host has addresses or its lookup has failed, so that the lookup doesn't use up
/// the time for connecting. Cancel safe.
pub async fn prepare(host: &str) {
    // Connecting reports a failure.
    let _ = resolve(host.trim_matches(['[', ']']), ask_system).await;
}

/// Makes later connections to the host begin with its next address. Connecting can't skip a hung
/// server by itself, because that server's kernel accepts the connection.
pub fn prefer_next_address(host: &str) {
    if let Some(host) = HOSTS.lock().get_mut(host) {
        host.skipped += 1;
    }
}

/// Returns a connector without TLS, for tonic's `connect_with_connector`. A name's addresses share
/// the timeout.
pub fn plain_connector(connect_timeout: Duration) -> HttpConnector<Resolver> {
    let mut connector = HttpConnector::new_with_resolver(Resolver);
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(connect_timeout));
    connector
}

/// Gives hyper the lookups of this module.
#[derive(Clone, Copy, Debug)]
pub struct Resolver;

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        Box::pin(async move { Ok(resolve(name.as_str(), ask_system).await?.into_iter()) })
    }
}

fn ask_system(name: &str) -> Found {
    Ok((name, 0).to_socket_addrs()?.collect())
}

async fn resolve(name: &str, ask: impl FnOnce(&str) -> Found + Send + 'static) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = name.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, 0)]);
    }
    let (mut lookup, last_good, skipped) = {
        let mut hosts = HOSTS.lock();
        let host = hosts.entry(name.to_owned()).or_default();
        let lookup = match &host.running {
            Some((process, lookup)) if *process == std::process::id() => lookup.clone(),
            _ => host.running.insert((std::process::id(), begin(name.to_owned(), ask)?)).1.clone(),
        };
        (lookup, host.last_good.clone(), host.skipped)
    };
    let fresh = async {
        let found = lookup.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
        found.ok_or(io::ErrorKind::Interrupted)?.map_err(|error| io::Error::new(error.kind(), error.to_string()))
    };
    let mut addresses = match last_good {
        Some(last_good) => timeout(FRESH_WITHIN, fresh).await.ok().and_then(Result::ok).unwrap_or(last_good),
        None => fresh.await?,
    };
    let first = skipped.checked_rem(addresses.len()).unwrap_or(0);
    addresses.rotate_left(first);
    Ok(addresses)
}

/// Starts a lookup on its own thread, because a runtime's shutdown would wait for a blocking task.
fn begin(name: String, ask: impl FnOnce(&str) -> Found + Send + 'static) -> io::Result<watch::Receiver<Option<Found>>> {
    let (result, lookup) = watch::channel(None);
    std::thread::Builder::new().name("lookup".to_owned()).spawn(move || {
        let began = Instant::now();
        let found = ask(&name);
        let took = began.elapsed();
        let mut hosts = HOSTS.lock();
        let host = hosts.entry(name.clone()).or_default();
        host.running = None;
        if let Ok(addresses) = &found {
            host.last_good = Some(addresses.clone());
        }
        let was_slow = std::mem::replace(&mut host.was_slow, took >= SLOW);
        drop(hosts);
        result.send_replace(Some(found));
        if took >= SLOW && !was_slow {
            tracing::warn!(name, ?took, "a name's lookup was slow: check the name servers");
        }
    })?;
    Ok(lookup)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, last], 0))]
    }

    fn fails(_: &str) -> Found {
        Err(Arc::new(io::Error::other("no such name")))
    }

    #[tokio::test]
    async fn a_lookup_outlives_its_attempt_and_its_result_outlives_later_failures() {
        let (answer, answered) = mpsc::channel();
        let first = resolve("slow.test", move |_| answered.recv().unwrap());
        assert!(timeout(Duration::ZERO, first).await.is_err());
        answer.send(Ok(at(1))).unwrap();
        for _ in 0..2 {
            assert_eq!(resolve("slow.test", fails).await.unwrap(), at(1));
        }
    }

    #[tokio::test]
    async fn each_address_of_a_name_comes_first_in_turn() {
        for first in [1, 2, 3, 1] {
            let addresses = resolve("three.test", |_| Ok([at(1), at(2), at(3)].concat())).await.unwrap();
            assert_eq!((addresses[0], addresses.len()), (at(first)[0], 3));
            prefer_next_address("three.test");
        }
    }

    #[tokio::test]
    async fn a_hanging_lookup_leaves_the_last_address_in_use_until_it_finds_a_new_one() {
        assert_eq!(resolve("moves.test", fails).await.unwrap_err().to_string(), "no such name");
        assert_eq!(resolve("moves.test", |_| Ok(at(1))).await.unwrap(), at(1));
        let (answer, answered) = mpsc::channel();
        assert_eq!(resolve("moves.test", move |_| answered.recv().unwrap()).await.unwrap(), at(1));
        let (_, mut lookup) = HOSTS.lock()["moves.test"].running.clone().unwrap();
        answer.send(Ok(at(2))).unwrap();
        lookup.changed().await.unwrap();
        assert_eq!(resolve("moves.test", fails).await.unwrap(), at(2));
    }
}
