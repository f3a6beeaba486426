//! Decides which leases a caller may use.
//!
//! A lease is a session that an etcd client opened. The rule is: a caller may use a lease (renew
//! it, revoke it, or bind keys to it) if the caller may write all keys that are already bound to
//! the lease. Below feature level 3, the state machine doesn't enforce this rule for binding keys,
//! so this module checks it before the request is proposed. This module also refuses to bind a key
//! that the lease's owner may not write, since the owner could then no longer renew the lease.
//!
//! The state may change between the check and the moment when the request is applied:
//!
//! - Checks that concern the owner stay valid. A lease's owner never changes, and the state machine
//!   refuses the request if its caller has lost a right since the check.
//! - Checks that concern the bound keys may become outdated. Below level 3, two users other than
//!   the owner can bind keys to a lease concurrently. It may be that neither can write the other's
//!   key, and then only the owner can renew the lease.
//!
//! Only its owner and an admin may renew or revoke a lease without keys. The state machine has the
//! rules for a lease without an owner.

use ringfence_core::{
    Claim, Command, Op, OpenSession, Opener, Put, Refusal, Request, SessionId, SessionKind, Span, State, Txn,
    access::{ActsFor, GrantsOf, InForceAnswer, MayUse, SessionOwner, SessionOwnerAnswer},
    levels::LEVEL_OWNERS,
    query::{Query, Session, SessionView, Sessions},
};

use super::{Guarded, Need, Principal, needs::put_keys};
use crate::{
    errors::{Result, ServiceError},
    member::Member,
};

/// Begins the description of a lease that an import opens for etcd's clients.
pub const IMPORTED: &str = "imported ";

/// Makes the caller the owner of the session that it opens.
pub(super) fn name_owner(member: &Member, principal: &Principal, opened: &mut OpenSession, now: InForceAnswer) {
    // An imported lease gets no owner, or its real client couldn't renew it while it has no keys.
    let is_imported = opened.kind == SessionKind::Lease && opened.owner.starts_with(IMPORTED);
    if is_imported && (!now.enforced || principal.has(&member.replica, &Need::Admin)) {
        return;
    }
    if now.rules > 0 {
        principal.name().clone_into(&mut opened.principal);
    }
    if member.replica.level() >= LEVEL_OWNERS && principal.name().is_empty() && opened.kind != SessionKind::Attached {
        let anonymous = now.enforced.then_some(Opener::Anonymous);
        opened.opener = if principal.has_the_machine() { Some(Opener::Machine) } else { anonymous };
    }
}

/// Whether the session was opened under the caller's name. The anonymous user and the machine token
/// both lack one.
pub(crate) fn has_opened(principal: &Principal, session: &SessionOwnerAnswer) -> bool {
    *session.principal == *principal.name() && (!session.is_machine || principal.has_the_machine())
}

/// The key or claim that a request binds to a session.
#[derive(Clone, Copy)]
enum Binds<'a> {
    Nothing,
    Key(&'a Put),
    Claim(&'a Claim),
}

impl Binds<'_> {
    /// Returns a span that covers every key that the request may bind.
    fn keys(self) -> Option<Span> {
        match self {
            Self::Nothing => None,
            Self::Key(put) => Some(put_keys(put)),
            Self::Claim(claim) => Some(Span::Prefix([&claim.name[..], b"/"].concat().into())),
        }
    }
}

type Check<'a> = dyn FnMut(SessionId, Binds<'_>) -> Result<()> + 'a;

/// Calls `check` for each session that a request names, and stops at the first error.
fn each_session(request: &Request, check: &mut Check<'_>) -> Result<()> {
    if let Some(id) = request.id {
        check(id.session, Binds::Nothing)?;
    }
    match &request.command {
        Command::Txn(txn) => each_session_of(txn, check),
        Command::Tree(tree) => tree.session.map_or(Ok(()), |session| check(session, Binds::Nothing)),
        Command::Claim(claim) => check(claim.session, Binds::Claim(claim)),
        Command::Withdraw(claims) | Command::Requeue(claims) => check(claims.session, Binds::Nothing),
        Command::Release { session, .. } | Command::Proclaim { session, .. } | Command::CloseSession { id: session } => {
            check(*session, Binds::Nothing)
        }
        Command::Compact { .. }
        | Command::OpenSession(_)
        // Skipped here: one command renews the sessions of many callers, and `allow_renewal` has
        // already checked each of those callers.
        | Command::RenewSessions { .. }
        // Skipped here: a client that attaches to a session proves its right with the session's
        // password.
        | Command::AttachSession { .. }
        | Command::AdoptSession { .. }
        | Command::ForceRelease { .. }
        | Command::SetPermits { .. }
        | Command::AdvanceRevision { .. }
        | Command::ChangeAccess(_)
        | Command::RaiseLevel { .. } | Command::SetInstance { .. } => Ok(()),
    }
}

fn each_session_of(txn: &Txn, check: &mut Check<'_>) -> Result<()> {
    txn.then.iter().chain(&txn.otherwise).try_for_each(|op| match op {
        Op::Put(put) => put.session.map_or(Ok(()), |session| check(session, Binds::Key(put))),
        Op::Txn(inner) => each_session_of(inner, check),
        Op::Delete(_) | Op::Range(_) | Op::End(_) => Ok(()),
    })
}

/// Checks that the caller may use the leases that a request names, and may bind the request's keys
/// to those leases. Call this only while rules are enforced.
///
/// # Errors
/// [`Refusal::SessionForeign`]; [`ServiceError::Forbidden`] if the caller isn't logged in.
pub(super) async fn allow(member: &Member, principal: &Principal, request: &Request) -> Result<()> {
    if principal.has_the_machine() || names_only_own(member, principal, request) {
        return Ok(());
    }
    // Catch up first: this member may not yet have applied the entry that opened the lease, or one
    // that bound a key to it.
    member.reader.linearizable().await?;
    let (_, state) = member.replica.state();
    each_session(request, &mut |id, binds| may_act_for(member, principal, &state, id, binds))
}

/// Whether the request names no other user's lease. That is the usual case, so this must be cheap.
fn names_only_own(member: &Member, principal: &Principal, request: &Request) -> bool {
    let mut cached = None;
    let checked = each_session(request, &mut |id, _| {
        let state = cached.get_or_insert_with(|| member.replica.state().1);
        let is_own =
            state.read(&SessionOwner(id)).is_ok_and(|session| !is_lease(&session) || owns(member, principal, &session));
        if is_own { Ok(()) } else { Err(Refusal::SessionForeign(id).into()) }
    });
    checked.is_ok()
}

/// Whether the caller owns the session. If the anonymous user has a role, every anonymous client
/// counts as the owner of all anonymously opened sessions.
fn owns(member: &Member, principal: &Principal, session: &SessionOwnerAnswer) -> bool {
    has_opened(principal, session) && (!principal.name().is_empty() || principal.has(&member.replica, &Need::Login))
}

fn may_act_for(member: &Member, principal: &Principal, state: &State, id: SessionId, binds: Binds<'_>) -> Result<()> {
    let lease = match state.read(&SessionOwner(id)) {
        Ok(session) if is_lease(&session) && !owns(member, principal, &session) => session,
        // Only leases are checked here. The state machine checks other kinds of session, and
        // refuses unknown sessions.
        _ => return Ok(()),
    };
    may_use(member, principal, state, id, &lease)?;
    let takes_it_away = !lease.principal.is_empty()
        && !principal.is_admin(&member.replica)
        && binds.keys().is_some_and(|keys| {
            let owner = state.read(&GrantsOf(&lease.principal)).unwrap_or_default();
            let may_renew = owner.known && acts_for(state, &lease.principal, id);
            may_renew && !Need::Write(keys).is_met(&owner)
        });
    if takes_it_away { Err(Refusal::SessionForeign(id).into()) } else { Ok(()) }
}

/// Checks that the caller may use this lease. Renewing or revoking an empty one takes more.
fn may_use(
    member: &Member,
    principal: &Principal,
    state: &State,
    id: SessionId,
    lease: &SessionOwnerAnswer,
) -> Result<()> {
    if principal.name().is_empty() {
        principal.authorize(&member.replica, &[Need::Login])?;
    }
    // Anonymous clients may use only leases that were opened anonymously.
    let is_shared = !principal.name().is_empty() || lease.principal.is_empty();
    let may_use = || state.read(&MayUse(ActsFor { principal: principal.name(), session: id })) == Ok(true);
    if is_shared && may_use() { Ok(()) } else { Err(Refusal::SessionForeign(id).into()) }
}

/// If rules are enforced, checks that the caller may renew these sessions. An expired login token
/// is accepted, so that the caller doesn't lose its locks.
///
/// # Errors
/// As [`allow()`]; [`ServiceError::Unidentified`] for a deleted user.
pub(crate) async fn allow_renewal(member: &Member, principal: &Principal, ids: &[SessionId]) -> Result<()> {
    if principal.has_the_machine() {
        return Ok(());
    }
    // A member that lags knows a new user as little as a deleted one.
    let exists = || match principal.is_deleted(&member.replica) {
        true => Err(ServiceError::Unidentified("the user of the token was deleted".into())),
        false => Ok(()),
    };
    member.confirm(exists).await?;
    let (_, state) = member.replica.state();
    // Catch up before refusing: a session that this member doesn't know may have just been opened.
    if ids.iter().any(|id| !matches!(may_renew_one(member, principal, &state, *id), Some(Ok(())))) {
        member.reader.linearizable().await?;
        let (_, state) = member.replica.state();
        let refused = ids.iter().find_map(|id| may_renew_one(member, principal, &state, *id)?.err());
        return refused.map_or(Ok(()), Err);
    }
    Ok(())
}

/// Returns the first of these sessions that is attached to a connection. Only that connection may
/// renew it.
pub(crate) fn find_attached(member: &Member, ids: &[SessionId]) -> Option<SessionId> {
    let (_, state) = member.replica.state();
    if !state.has_attached_sessions() {
        return None;
    }
    ids.iter().copied().find(|id| state.read(&SessionOwner(*id)).is_ok_and(|owner| owner.kind == SessionKind::Attached))
}

/// Checks that the caller may renew one session. Returns `None` if there is no such session.
fn may_renew_one(member: &Member, principal: &Principal, state: &State, id: SessionId) -> Option<Result<()>> {
    let name = principal.name();
    if name.is_empty() {
        let session = state.read(&SessionOwner(id)).ok()?;
        if is_lease(&session)
            && let Err(error) = may_use(member, principal, state, id, &session)
        {
            return Some(Err(error));
        }
    }
    if state.read(&ActsFor { principal: name, session: id }).ok()? {
        return Some(Ok(()));
    }
    // A client reads its token's file again when it learns that the token is invalid, as the
    // machine token is after its member's restart.
    Some(principal.check_despite_expiry(&member.replica).and(Err(Refusal::SessionForeign(id).into())))
}

fn is_lease(session: &SessionOwnerAnswer) -> bool {
    session.kind == SessionKind::Lease
}

fn acts_for(state: &State, principal: &str, session: SessionId) -> bool {
    matches!(state.read(&ActsFor { principal, session }), Ok(true))
}

/// Reads a session's TTL and remaining time, without its keys. Fails with
/// [`Refusal::SessionUnknown`] if there is no such session.
#[derive(Clone, Copy, Debug)]
pub struct SessionTerm(pub SessionId);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionTermAnswer {
    pub ttl_ms: u64,
    /// The time until the session expires, in milliseconds on the state's clock.
    pub remaining_ms: u64,
}

impl Query for SessionTerm {
    type Answer = SessionTermAnswer;

    fn answer(&self, state: &State) -> Result<SessionTermAnswer, Refusal> {
        let SessionView { ttl_ms, remaining_ms, .. } = state.read(&Session(self.0))?;
        Ok(SessionTermAnswer { ttl_ms, remaining_ms })
    }
}

/// Lists the session ids that are greater than `after`, in ascending order.
#[derive(Clone, Copy, Debug)]
pub struct SessionIds {
    /// The last id of the previous page; 0 for the first page.
    pub after: u64,
    pub limit: usize,
}

impl Query for SessionIds {
    type Answer = Vec<SessionId>;

    fn answer(&self, state: &State) -> Result<Vec<SessionId>, Refusal> {
        let SessionIds { after, limit } = *self;
        Ok(state.read(&Sessions { after, limit })?.into_iter().map(|session| session.id).collect())
    }
}

impl Guarded for SessionTerm {
    fn needs(&self) -> Vec<Need> {
        vec![Need::Login]
    }
}

impl Guarded for SessionIds {
    fn needs(&self) -> Vec<Need> {
        vec![Need::Login]
    }
}
