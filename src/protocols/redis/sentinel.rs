//! Answers as a Redis Sentinel, so that a client that is configured with all members' addresses can
//! find a working member.
//!
//! Every member accepts writes. But all members name the leader as the master, because some clients
//! reconnect whenever two Sentinels disagree. No Redis replicas are reported.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, Shared},
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use ringfence_service::members::Members;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    commands::arguments::option,
    failure::loading,
    glob,
    reply::{Answer, Error, Reply},
    subscribers::Kind,
};

/// How often a member refreshes the other members' addresses, as long as Sentinel clients keep
/// asking.
const REFRESH_EVERY: Duration = Duration::from_secs(2);
/// Time for clients to reconnect by themselves before they hear of a new master. ioredis gives up
/// for good if the announcement arrives while it reconnects.
const ANNOUNCE_AFTER: Duration = Duration::from_secs(3);
/// The master name that Redis' documentation uses. Clients may ask for this name or for the
/// cluster's name.
const USUAL_NAME: &str = "mymaster";
/// Maximum number of other master names that a member remembers, and the bytes of each.
const NAMES_MAX: usize = 128;
/// The channel on which a Sentinel announces a new master.
pub const SWITCH: &str = "+switch-master";
/// The channels to which Sentinel clients subscribe. Only the first has messages.
const EVENTS: [&str; 9] = [
    SWITCH,
    "+sdown",
    "-sdown",
    "+odown",
    "-odown",
    "+slave",
    "+sentinel",
    "+slave-reconf-done",
    "+replica-reconf-done",
];

/// Whether a subscription includes one of a Sentinel's channels.
pub fn has_events(kind: Kind, name: &[u8]) -> bool {
    EVENTS.iter().any(|event| match kind {
        Kind::Channel => name == event.as_bytes(),
        Kind::Pattern => glob::prefix(name).is_ok() && glob::matches(name, event.as_bytes()),
    })
}

/// Each member's two addresses: the plain one, and the one with TLS.
type Addresses = BTreeMap<u64, [String; 2]>;
type Refresh = Shared<BoxFuture<'static, ()>>;

pub struct Sentinel {
    cluster: String,
    own: u64,
    members: Members,
    addresses: Arc<Mutex<Addresses>>,
    refresh: Mutex<Option<(Instant, Refresh)>>,
    /// The other master names that clients have asked for, oldest first.
    names: Mutex<VecDeque<String>>,
}

impl Sentinel {
    pub fn new(cluster: &str, own: u64, members: Members) -> Self {
        Self {
            cluster: cluster.to_owned(),
            own,
            members,
            addresses: Arc::default(),
            refresh: Mutex::default(),
            names: Mutex::default(),
        }
    }

    pub async fn answer(&self, arguments: &[Bytes], tls: bool) -> Answer {
        let (master, known) = self.survey(tls).await?;
        arguments.iter().skip(1).take(1).for_each(|name| self.remember(name));
        let others = || known.iter().filter(|(id, _)| **id != self.own);
        let describe = |name: &[u8], id: u64, flags: &'static str| {
            let (host, port) = known.get(&id).cloned().unwrap_or_default();
            Reply::map([
                ("name", Reply::bulk(name.to_vec())),
                ("ip", Reply::bulk(host)),
                ("port", Reply::bulk(port)),
                ("runid", Reply::bulk(format!("{id:040x}"))),
                ("flags", Reply::bulk(flags)),
                ("role-reported", Reply::bulk(flags)),
                ("num-slaves", Reply::bulk("0")),
                ("num-other-sentinels", Reply::bulk(others().count().to_string())),
                ("quorum", Reply::bulk((known.len() / 2 + 1).to_string())),
            ])
        };
        Ok(match (&option(&arguments[0])[..], &arguments[1..]) {
            (b"GET-MASTER-ADDR-BY-NAME", [_]) => {
                let (host, port) = known.get(&master).cloned().unwrap_or_default();
                Reply::Array(vec![Reply::bulk(host), Reply::bulk(port)])
            }
            (b"MASTER", [name]) => describe(name, master, "master"),
            (b"MASTERS", []) => {
                Reply::Array(self.usual_names().map(|name| describe(name.as_bytes(), master, "master")).collect())
            }
            (b"REPLICAS" | b"SLAVES", [_]) => Reply::Array(Vec::new()),
            (b"SENTINELS", [_]) => Reply::Array(
                others().map(|(id, _)| describe(format!("{id:040x}").as_bytes(), *id, "sentinel")).collect(),
            ),
            (b"MYID", []) => Reply::bulk(format!("{:040x}", self.own)),
            _ => return Err(Error::subcommand("SENTINEL", &arguments[0])),
        })
    }

    fn usual_names(&self) -> impl Iterator<Item = &str> {
        [USUAL_NAME].into_iter().chain(Some(&*self.cluster).filter(|name| *name != USUAL_NAME))
    }

    /// Remembers a master name, because clients ignore announcements for other names than theirs.
    fn remember(&self, name: &[u8]) {
        let is_word = (1..=NAMES_MAX).contains(&name.len()) && name.iter().all(u8::is_ascii_graphic);
        let (name, mut names) = (String::from_utf8_lossy(name), self.names.lock());
        if is_word && self.usual_names().all(|usual| usual != name) {
            names.retain(|known| *known != name);
            names.push_back(name.into_owned());
        }
        if names.len() > NAMES_MAX {
            names.pop_front();
        }
    }

    /// Returns the messages of [`SWITCH`] from now on: for each new master, one for each name.
    pub async fn switches(self: Arc<Self>, tls: bool) -> BoxStream<'static, String> {
        let first = self.elected(tls).await;
        let next = move |(sentinel, old): (Arc<Self>, Option<String>)| async move {
            let new = sentinel.elected_after(old.as_ref(), tls).await;
            let names = sentinel.usual_names().map(str::to_owned).chain(sentinel.names.lock().clone());
            let texts: Vec<_> = names.map(|name| format!("{name} {} {new}", old.as_ref().unwrap_or(&new))).collect();
            Some((stream::iter(texts), (sentinel, Some(new))))
        };
        stream::unfold((self, first), next).flatten().boxed()
    }

    /// Returns the master's host and port, or `None` during an election.
    async fn elected(&self, tls: bool) -> Option<String> {
        self.members.leadership().leader?;
        let (master, known) = self.survey(tls).await.ok()?;
        known.get(&master).map(|(host, port)| format!("{host} {port}"))
    }

    async fn elected_after(&self, old: Option<&String>, tls: bool) -> String {
        loop {
            let seen = self.members.leadership();
            if let Some(new) = self.elected(tls).await.filter(|new| Some(new) != old) {
                sleep(ANNOUNCE_AFTER).await;
                return self.elected(tls).await.unwrap_or(new);
            }
            // The leader's address can become known, or change, without an election.
            let _ = timeout(REFRESH_EVERY, self.members.leadership_changed(&seen)).await;
        }
    }

    /// Returns the master's id, and the host and port of each member that has a TLS port (if `tls`
    /// is set) or a plain port (otherwise).
    async fn survey(&self, tls: bool) -> Result<(u64, BTreeMap<u64, (String, String)>), Error> {
        let refresh = self.refresh();
        // Wait for the refresh only if the master's address is unknown, because an unresponsive
        // member makes the refresh slow.
        if !self.addresses.lock().contains_key(&self.members.leadership().leader.unwrap_or(self.own)) {
            refresh.await;
        }
        let (addresses, members) = (self.addresses.lock().clone(), self.members.all());
        let known = members.iter().filter_map(|member| {
            let (host, port) = addresses.get(&member.id)?[usize::from(tls)].rsplit_once(':')?;
            Some((member.id, (host.trim_matches(['[', ']']).to_owned(), port.to_owned())))
        });
        let known: BTreeMap<_, _> = known.collect();
        let is_serving = !self.members.is_leaderless();
        let mut candidates = self.members.leadership().leader.into_iter().chain(is_serving.then_some(self.own));
        let master = candidates.find(|id| known.contains_key(id)).ok_or_else(|| loading("no leader is known"))?;
        Ok((master, known))
    }

    fn refresh(&self) -> Refresh {
        let mut last = self.refresh.lock();
        if let Some((_, refresh)) = last.as_ref().filter(|(begun, _)| begun.elapsed() < REFRESH_EVERY) {
            return refresh.clone();
        }
        let (members, addresses) = (self.members.clone(), self.addresses.clone());
        let ask = async move {
            let answered = members.statuses().await.into_iter().filter(|status| status.reachable);
            let found = answered.filter_map(|it| Some((it.member?.node_id, [it.redis_address, it.redis_tls_address])));
            addresses.lock().extend(found);
        };
        let refresh = ask.boxed().shared();
        tokio::spawn(refresh.clone());
        *last = Some((Instant::now(), refresh.clone()));
        refresh
    }
}
