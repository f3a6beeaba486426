//! The parts that etcd's services share.

use std::{sync::Arc, time::Duration};

use futures::{
    StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use ringfence_core::KeyVersion;
use ringfence_service::{Header, Patience, Service, members::Members};
use tokio::time::sleep;
use tonic::{Request, Status};

use crate::{
    errors,
    proto::{etcdserverpb::ResponseHeader, mvccpb},
};

/// The metadata key by which a client asks to fail at once, rather than wait, if there is no
/// leader.
const NEEDS_LEADER: &str = "hasleader";

/// How long a stream that requires a leader stays open while there is no leader. The outage may be
/// brief.
const LEADERLESS_MAX: Duration = Duration::from_secs(1);

/// How often a stream that requires a leader checks that there is a leader.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The state that etcd's services share. Cheap to clone.
#[derive(Clone)]
pub struct Frontend {
    service: Service,
    /// The cluster's members.
    pub(crate) members: Members,
    pub(crate) identity: Arc<Identity>,
}

/// The cluster's name and TLS settings, which member lists and snapshots need.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// The cluster's name.
    pub cluster_name: String,
    /// Clients connect with TLS.
    pub client_tls: bool,
    /// Members connect with TLS.
    pub peer_tls: bool,
}

impl Frontend {
    pub fn new(service: Service, members: Members, identity: Identity) -> Self {
        Self { service, members, identity: Arc::new(identity) }
    }

    /// The service for this request's caller. Every handler calls this first.
    ///
    /// # Errors
    /// [`errors::NO_LEADER`] if the request needs a leader, and this member has none. During an
    /// election or a hiccup the request waits instead.
    pub fn service<T>(&self, request: &Request<T>) -> Result<Service, Status> {
        self.service_with(request, Patience::current())
    }

    /// Like [`Frontend::service`], for a stream, and with that stream's patience. Clients reopen
    /// the streams that need a leader at another member, so those have none.
    pub(crate) fn stream_service<T>(&self, request: &Request<T>) -> Result<(Service, Patience), Status> {
        let patience = if needs_leader(request) { Patience::NONE } else { Patience::current() };
        Ok((self.service_with(request, patience)?, patience))
    }

    fn service_with<T>(&self, request: &Request<T>, patience: Patience) -> Result<Service, Status> {
        if needs_leader(request) && self.members.is_leaderless_beyond(patience) {
            return Err(errors::NO_LEADER.into());
        }
        Ok(self.service.for_request(request.extensions().get()))
    }

    /// Returns a future that resolves when a stream must end, with the status to send. A stream
    /// ends when the server stops, or when the stream requires a leader and there has been no
    /// leader for `LEADERLESS_MAX`. Cancel safe.
    pub fn ends<T>(&self, request: &Request<T>) -> impl Future<Output = Status> + Send + 'static + use<T> {
        let (members, stopping, needs) = (self.members.clone(), self.service.stopping(), needs_leader(request));
        async move {
            let leaderless = async {
                if !needs {
                    std::future::pending::<()>().await;
                }
                // Count the looks, so that a pause of this process doesn't pass for an outage.
                let mut lasted = Duration::ZERO;
                while lasted < LEADERLESS_MAX {
                    lasted = LOOK_EVERY + if members.is_leaderless() { lasted } else { Duration::ZERO };
                    sleep(LOOK_EVERY).await;
                }
            };
            tokio::select! {
                biased;
                () = stopping => errors::STOPPED.into(),
                () = leaderless => errors::NO_LEADER.into(),
            }
        }
    }
}

/// Whether the request carries etcd's "require leader" metadata.
pub fn needs_leader<T>(request: &Request<T>) -> bool {
    request.metadata().get(NEEDS_LEADER).is_some_and(|value| value == "true")
}

/// Forwards `answers` until `end` resolves, and then fails the stream with the status from `end`.
pub fn until<T: Send + 'static>(
    answers: BoxStream<'static, Result<T, Status>>,
    end: impl Future<Output = Status> + Send + 'static,
) -> BoxStream<'static, Result<T, Status>> {
    let end: BoxFuture<'static, Status> = Box::pin(end);
    let answers = stream::unfold(Some((answers, end)), |going_on| async {
        let (mut answers, mut end) = going_on?;
        tokio::select! {
            biased;
            answer = answers.next() => Some((answer?, Some((answers, end)))),
            status = &mut end => Some((Err(status), None)),
        }
    });
    answers.boxed()
}

/// Builds the response for a stream whose messages count against the budget for watches.
pub fn counted<T: prost::Message + 'static>(
    answers: BoxStream<'static, Result<T, Status>>,
    outbox: ringfence_service::watch::Outbox,
) -> tonic::Response<BoxStream<'static, Result<T, Status>>> {
    let mut response = ringfence_listen::messages::respond(answers);
    response.extensions_mut().insert(outbox);
    response
}

/// Converts a response header to etcd's form.
pub fn header(header: Header) -> Option<ResponseHeader> {
    let Header { cluster, member, revision, term, .. } = header;
    Some(ResponseHeader { cluster_id: cluster, member_id: member, revision: signed(revision), raft_term: term })
}

/// Converts a number to the signed type of etcd's messages, saturating.
pub fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Converts a key's version to etcd's `KeyValue`. A tombstone has only the key and the mod
/// revision. `lease` is the id of the key's session, whichever protocol opened that session.
pub fn key_value(version: KeyVersion) -> mvccpb::KeyValue {
    let KeyVersion { key, value, create_revision, mod_revision, version, session, .. } = version;
    mvccpb::KeyValue {
        key,
        create_revision: signed(create_revision),
        mod_revision: signed(mod_revision),
        version: signed(version),
        value,
        lease: session.map_or(0, |session| signed(session.0)),
    }
}
