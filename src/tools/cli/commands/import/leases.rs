//! Copies etcd's leases to the cluster with the same ids, and renews each copy for as long as the
//! original lease is alive in etcd.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use ringfence_etcd_proto::IMPORTING;
use ringfence_etcd_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use tokio::time::{Instant, sleep};
use tonic::metadata::MetadataValue;
use tonic::{Code, Request};

use super::error::ImportError;
use super::server::Member;

/// Interval between listings of etcd's leases. It is well below the shortest TTL of a lease, which
/// is two seconds.
const POLL_PERIOD: Duration = Duration::from_millis(600);
/// Number of leases that are looked up concurrently.
pub const ASKED_AT_ONCE: usize = 64;

/// The leases that are copied from etcd to the cluster. The import never revokes a copied lease,
/// because another import that has taken over may still need that lease. A copy that is no longer
/// renewed expires by itself.
pub struct Leases<'a> {
    etcd: &'a Member,
    cluster: &'a Member,
    /// Otherwise only the leases of copied keys are copied. The others may be other teams'.
    copies_all: bool,
    known: RefCell<BTreeMap<i64, LeaseState>>,
}

/// Whether a key can be bound to a lease.
pub enum Binding {
    Possible,
    /// The cluster refused the lease, for this reason.
    Refused(String),
    /// The lease has just expired in etcd, which deleted its keys.
    Ended,
}

#[derive(Clone)]
enum LeaseState {
    /// The lease exists in the cluster too. Its next renewal is at `due`.
    Copied { ttl: Duration, due: Instant },
    /// The cluster refused the lease, for this reason.
    Refused(String),
}

impl<'a> Leases<'a> {
    pub fn new(etcd: &'a Member, cluster: &'a Member, copies_all: bool) -> Self {
        Self { etcd, cluster, copies_all, known: RefCell::default() }
    }

    /// The number of copied leases.
    pub fn count(&self) -> usize {
        self.known.borrow().values().filter(|known| matches!(known, LeaseState::Copied { .. })).count()
    }

    /// Copies the lease if necessary, so that a key can be bound to it. Id 0 means no lease.
    pub async fn have(&self, id: i64) -> Result<Binding, ImportError> {
        if id == 0 {
            return Ok(Binding::Possible);
        }
        let known = self.known.borrow().get(&id).cloned();
        match known {
            Some(LeaseState::Copied { .. }) => Ok(Binding::Possible),
            Some(LeaseState::Refused(why)) => Ok(Binding::Refused(why)),
            None => self.copy(id).await,
        }
    }

    async fn copy(&self, id: i64) -> Result<Binding, ImportError> {
        let ttl = lifetime(self.etcd, id).await?.granted_ttl;
        if ttl <= 0 {
            return Ok(Binding::Ended);
        }
        let mut grant = Request::new(LeaseGrantRequest { id, ttl });
        grant.metadata_mut().insert(IMPORTING, MetadataValue::from_static("1"));
        let refused = match self.cluster.lease().lease_grant(grant).await {
            Ok(_) => None,
            Err(status) if status.message().contains("lease already exists") => None,
            Err(status) if matches!(status.code(), Code::InvalidArgument | Code::OutOfRange) => {
                Some(format!("its lease {id:x} can't be copied: {}", status.message()))
            }
            Err(status) => return Err(ImportError::of("the cluster", &status)),
        };
        let (known, binding) = match refused {
            None => {
                let ttl = Duration::from_secs(ttl.unsigned_abs());
                (LeaseState::Copied { ttl, due: Instant::now() }, Binding::Possible)
            }
            Some(why) => (LeaseState::Refused(why.clone()), Binding::Refused(why)),
        };
        self.known.borrow_mut().insert(id, known);
        Ok(binding)
    }

    /// Keeps copying new leases and renewing live ones. Returns only if an error occurs.
    pub async fn keep(&self) -> ImportError {
        loop {
            if let Err(error) = self.poll().await {
                return error;
            }
            sleep(POLL_PERIOD).await;
        }
    }

    /// Follows etcd's leases, and renews the copies that are due.
    pub async fn poll(&self) -> Result<(), ImportError> {
        if self.copies_all {
            self.copy_all().await?;
        } else {
            self.forget_ended().await?;
        }
        self.renew(false).await
    }

    /// Forgets the leases that are due, and have ended in etcd.
    async fn forget_ended(&self) -> Result<(), ImportError> {
        let asked =
            stream::iter(self.due(Some(Instant::now()))).map(|id| async move { (id, lifetime(self.etcd, id).await) });
        let mut lifetimes = asked.buffer_unordered(ASKED_AT_ONCE);
        while let Some((id, lease)) = lifetimes.next().await {
            if lease?.granted_ttl <= 0 {
                self.known.borrow_mut().remove(&id);
            }
        }
        Ok(())
    }

    /// Lists the copied leases whose renewal is due by this time; all of them without a time.
    fn due(&self, by: Option<Instant>) -> Vec<i64> {
        let is_due =
            |known: &LeaseState| matches!(known, LeaseState::Copied { due, .. } if by.is_none_or(|by| *due <= by));
        self.known.borrow().iter().filter(|(_, known)| is_due(known)).map(|(id, _)| *id).collect()
    }

    async fn copy_all(&self) -> Result<(), ImportError> {
        let living = self.etcd.ask(async || self.etcd.lease().lease_leases(LeaseLeasesRequest {}).await).await?.leases;
        let living: BTreeSet<i64> = living.into_iter().map(|lease| lease.id).collect();
        self.known.borrow_mut().retain(|id, _| living.contains(id));
        let mut copied = stream::iter(living).map(|id| self.have(id)).buffer_unordered(ASKED_AT_ONCE);
        while let Some(done) = copied.next().await {
            // A refused lease is reported later, with the keys that are bound to it.
            done?;
        }
        Ok(())
    }

    /// Renews the copied leases that are due for renewal. If `all` is true, renews every copied
    /// lease.
    pub async fn renew(&self, all: bool) -> Result<(), ImportError> {
        let now = Instant::now();
        let due = self.due((!all).then_some(now));
        if due.is_empty() {
            return Ok(());
        }
        let failed = |status| ImportError::of("the cluster", &status);
        let asked = stream::iter(due.into_iter().map(|id| LeaseKeepAliveRequest { id }));
        let mut renewed = self.cluster.lease().lease_keep_alive(asked).await.map_err(failed)?.into_inner();
        while let Some(answer) = renewed.message().await.map_err(failed)? {
            if answer.ttl <= 0 {
                return Err(ImportError::Transient("a lease ended in the cluster before it was renewed".to_owned()));
            }
            if let Some(LeaseState::Copied { ttl, due }) = self.known.borrow_mut().get_mut(&answer.id) {
                *due = now + *ttl / 3;
            }
        }
        Ok(())
    }
}

/// Asks for a lease's TTL and remaining time. The TTL is 0 if the lease has ended.
pub async fn lifetime(etcd: &Member, id: i64) -> Result<LeaseTimeToLiveResponse, ImportError> {
    etcd.ask(async || etcd.lease().lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false }).await).await
}
