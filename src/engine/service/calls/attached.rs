//! Calls for protocols whose sessions are attached to a connection, such as ZooKeeper's.

use bytes::Bytes;
use ringfence_core::{
    Command, Reply, Request, SessionId,
    access::{HasUsersLike, SessionOwner, UserNamed},
    levels::LEVEL_SASL_USERS,
    tree::{Acl, Action, Failure, Imported, Node, NodeError, Tree, TreeOp, TreeReply},
};

use super::service::Service;
use crate::{
    access::{
        authorization::{self, Guarded, Need, Principal},
        quotas::WatchPlace,
    },
    errors::{Result, ServiceError},
};

/// Begins the name of a SASL login's user, so that a login never gets another's rights by accident.
const SASL: &str = "sasl:";

impl Service {
    /// Renews a session on behalf of the connection that opened or attached it. This doesn't check
    /// ownership, so never pass an id that a client has merely sent in a request. Returns the TTL
    /// in milliseconds, or `None` if the session isn't alive.
    pub async fn renew_attached(&self, id: SessionId) -> Result<Option<u64>> {
        Ok(self.renew_any_kind(vec![id], false).await?.pop().flatten())
    }

    /// Creates the tree's root and the protocol's empty system nodes, if they are missing from this
    /// member's state. That takes a role. Returns false if ordinary keys already occupy the
    /// tree's key range.
    pub async fn found_tree(&self, system_nodes: &[(&'static str, Acl)]) -> Result<bool> {
        let member = self.member();
        let empty = |acl: &Acl| Imported { data: Some(Bytes::new()), acl: acl.clone(), ..Imported::default() };
        // Import the nodes instead of creating them: an import ignores ACLs, and doesn't advance
        // the root's counter for sequential nodes.
        let nodes = system_nodes.iter().map(|(path, acl)| (*path, Action::Import(Box::new(empty(acl)))));
        let all = [("/", Action::Found)].into_iter().chain(nodes);
        let (_, state) = member.replica.state();
        let missing = all.filter(|(path, _)| !matches!(state.read(&Node(path.as_bytes())), Ok(Some(_))));
        let ops: Vec<_> = missing.map(|(path, action)| TreeOp { path: path.into(), action }).collect();
        drop(state);
        if ops.is_empty() {
            return Ok(true);
        }
        let mut request = Request::from(Command::Tree(Tree { ops, ..Tree::default() }));
        member.check(&request).await?;
        let rules = member.replica.rules().rules;
        self.require(&Need::Role).await?;
        request.by =
            authorization::caller(self.member(), self.principal(), &request.command, rules).filter(|_| rules > 0);
        request.writer = authorization::writer(member, self.principal());
        let Reply::Tree(TreeReply { results, .. }) = member.proposer.propose_one(request).await?? else {
            return Err(ServiceError::UnexpectedReply);
        };
        Ok(!matches!(results, Err(Failure { error: NodeError::HasChildren, .. })))
    }

    /// Waits until this member has applied every acknowledged write. The call isn't counted as a
    /// client request.
    pub async fn catch_up(&self) -> Result<()> {
        self.member().catch_up().await
    }

    /// Counts a read that the protocol's own code answers, and checks the caller's permission.
    pub fn admit_read(&self, request: &dyn Guarded) -> Result<()> {
        self.member().history.reads.add_one();
        self.count_key(request);
        self.count_request()?;
        self.check_locally(request)
    }

    /// Whether the caller has a permission under the locally applied rules. A refusal isn't
    /// audited.
    pub fn is_allowed(&self, request: &dyn Guarded) -> bool {
        authorization::check(self.member(), self.principal(), request).is_ok()
    }

    /// Counts a watch against the caller's quota, until the returned value is dropped. This is for
    /// watches that the protocol's own code manages.
    pub fn count_watch(&self) -> Result<WatchPlace> {
        self.quotas().watch(&self.member().replica, self.principal())
    }

    /// Runs a long read on a blocking thread. The long reads of all protocols share one queue.
    ///
    /// # Errors
    /// [`ServiceError::Read`] if the queue is full.
    pub async fn read_long<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        Ok(self.member().reader.long().run(read).await?)
    }

    /// Whether a SASL login can be a user, by the locally applied state.
    pub fn has_sasl_users(&self) -> bool {
        self.level() >= LEVEL_SASL_USERS && self.member().replica.read(&HasUsersLike(SASL)) == Ok(true)
    }

    /// Returns the service for a login that the protocol has verified, if its user exists.
    pub fn for_sasl_login(&self, login: &str) -> Option<Self> {
        let user = self.member().replica.read(&UserNamed(format!("{SASL}{login}"))).ok()?;
        (self.level() >= LEVEL_SASL_USERS).then(|| self.for_principal(Principal::named(&user.name)).with_own_meter())
    }

    /// Makes the caller the owner of its connection's session, if a SASL user is one of the two.
    ///
    /// # Errors
    /// As [`Service::write`], as when the caller has all the sessions that its quota allows.
    pub async fn adopt_session(&self, id: SessionId, connection: u64) -> Result<()> {
        let name = self.principal().name();
        let Ok(owner) = self.member().replica.read(&SessionOwner(id)) else { return Ok(()) };
        let concerns_sasl = name.starts_with(SASL) || owner.principal.starts_with(SASL);
        if *owner.principal == *name || !concerns_sasl || self.level() < LEVEL_SASL_USERS {
            return Ok(());
        }
        let adoption = Command::AdoptSession { id, connection, principal: name.to_owned() };
        self.uncounted().write(adoption, None).await.map(drop)
    }
}
