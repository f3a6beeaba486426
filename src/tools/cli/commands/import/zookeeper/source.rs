//! Reads nodes from the ensemble, at a bounded rate.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use ringfence_zookeeper_wire::{Acl, Request, Response, Stat, code, watch_mode};
use tokio::time::{Instant, sleep_until};

use super::connection::{Connection, Dialer};
use super::enforcement::Enforcement;
use crate::commands::import::error::ImportError;
use crate::output::escape;
use crate::output::exit;
use crate::output::failure::Failure;

/// Maximum number of requests in flight. By default, ZooKeeper throttles all clients once 1000
/// requests are outstanding.
const BATCH_MAX: u32 = 250;

/// Why a node wasn't read.
#[derive(Clone, Copy)]
pub enum Unread {
    Missing,
    Forbidden,
}

/// A result for each path, in order.
type Reads<T> = Result<Vec<Result<T, Unread>>, ImportError>;

pub struct Source {
    pub connection: Connection,
    /// Whether a recursive watch reports changes.
    pub is_watched: bool,
    pub enforcement: Enforcement,
    root: String,
    nodes_per_second: u32,
    next_batch: Instant,
}

impl Source {
    /// Connects, and checks that `root` exists. If `watch` is true, also sets a recursive watch on
    /// `root`, provided that the server supports one.
    pub async fn open(dialer: &Dialer, root: &str, watch: bool, nodes_per_second: u32) -> Result<Self, ImportError> {
        let (mut connection, root) = (dialer.connect().await?, root.to_owned());
        let add_watch = Request::AddWatch { path: root.clone(), mode: watch_mode::RECURSIVE };
        let is_watched = watch && matches!(connection.ask(add_watch).await, Ok(Ok(_)));
        if watch && !is_watched {
            // Reconnect: servers before 3.6 close the connection after an unknown operation.
            connection = dialer.connect().await?;
        }
        let enforcement = Enforcement::new(dialer);
        let mut source =
            Self { connection, is_watched, enforcement, root, nodes_per_second, next_batch: Instant::now() };
        source.sync().await?;
        if !source.root_exists().await? {
            let why = format!("ZooKeeper has no node {}", escape(source.root.as_bytes()));
            return Err(Failure::no("NO_SUCH_KEY", why).next("check the path at the end of --from").into());
        }
        Ok(source)
    }

    /// Makes the ZooKeeper server catch up with its leader, and returns the server's zxid.
    pub async fn sync(&mut self) -> Result<i64, ImportError> {
        self.connection.ask(Request::Sync { path: self.root.clone() }).await?.map_err(failed)?;
        Ok(self.connection.zxid)
    }

    /// Returns the server's zxid, and the paths that have changed. The paths are `None` if too many
    /// have changed.
    pub async fn changes(&mut self) -> Result<(i64, Option<BTreeSet<String>>), ImportError> {
        // Send a request, no matter which. The request renews the session, and its reply arrives
        // after all earlier watch events.
        self.root_exists().await?;
        Ok((self.connection.zxid, self.connection.take_changed()))
    }

    async fn root_exists(&mut self) -> Result<bool, ImportError> {
        let answer = self.connection.ask(Request::Exists { path: self.root.clone(), watch: false }).await?;
        Ok(answer != Err(code::NO_NODE))
    }

    /// The number of nodes to read at once.
    pub fn batch(&self) -> usize {
        self.nodes_per_second.min(BATCH_MAX) as usize
    }

    /// Reads ACLs and counters. Every visit of a node starts here, so this call enforces the rate
    /// limit.
    pub async fn acls(&mut self, paths: &[String]) -> Reads<(Vec<Acl>, Stat)> {
        sleep_until(self.next_batch).await;
        self.next_batch = Instant::now() + Duration::from_secs(paths.len() as u64) / self.nodes_per_second;
        let requests = paths.iter().map(|path| Request::GetAcl { path: path.clone() });
        self.read(requests, |read| if let Response::Acl(acl, stat) = read { Some((acl, stat)) } else { None }).await
    }

    pub async fn data(&mut self, paths: impl Iterator<Item = &String>) -> Reads<(Option<Bytes>, Stat)> {
        let requests = paths.map(|path| Request::GetData { path: path.clone(), watch: false });
        self.read(requests, |read| if let Response::Data(data, stat) = read { Some((data, stat)) } else { None }).await
    }

    pub async fn children(&mut self, paths: impl Iterator<Item = &String>) -> Reads<Vec<String>> {
        let requests = paths.map(|path| Request::GetChildren { path: path.clone(), watch: false });
        self.read(requests, |read| if let Response::Children(names) = read { Some(names) } else { None }).await
    }

    async fn read<T>(&mut self, requests: impl Iterator<Item = Request>, typed: fn(Response) -> Option<T>) -> Reads<T> {
        let answers = self.connection.ask_all(&Vec::from_iter(requests)).await?;
        let reads = answers.into_iter().map(|answer| match answer {
            Ok(response) => typed(response).map(Ok).ok_or_else(|| failed(code::MARSHALLING)),
            Err(code::NO_NODE) => Ok(Err(Unread::Missing)),
            Err(code::NO_AUTH) => Ok(Err(Unread::Forbidden)),
            Err(code) => Err(failed(code)),
        });
        reads.collect()
    }
}

fn failed(code: i32) -> ImportError {
    const LOGIN_REQUIRED: i32 = -124;
    if code == LOGIN_REQUIRED {
        let failure = Failure::new(exit::REFUSED, "UNIDENTIFIED", "ZooKeeper requires a login");
        let step = "give --from-user or --from-cert; the import can't log in with SASL";
        return Failure { is_foreign: true, ..failure.next(step) }.into();
    }
    ImportError::Transient(format!("ZooKeeper says: {} ({code})", code::describe(code)))
}
