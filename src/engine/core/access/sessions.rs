//! Decides which callers may act for a session. Knowing a session's id isn't enough, since every
//! reader can see session ids.

use std::sync::Arc;

use super::{Caller, Rights};
use crate::command::{Command, Opener, Request, SessionId, SessionKind, Span, Which};
use crate::levels::{LEVEL_ACCESS, LEVEL_OWNERS, LEVEL_TREE};
use crate::preconditions::find_session;
use crate::query::Query;
use crate::refusal::Refusal;
use crate::sessions::Session;
use crate::sessions::owners::OwnedSessions;
use crate::state::State;

/// The ways to act for a session.
#[derive(Clone, Copy, PartialEq)]
enum Act {
    /// Bind a key or a claim to it, or number a write by it.
    Use,
    Renew,
    Close,
}

/// Checks that a principal may renew a session. Refused with [`Refusal::SessionUnknown`]
/// if the session doesn't exist.
#[derive(Clone, Copy, Debug)]
pub struct ActsFor<'a> {
    /// The caller's name.
    pub principal: &'a str,
    /// The session.
    pub session: SessionId,
}

impl ActsFor<'_> {
    fn allows(self, state: &State, act: Act) -> Result<bool, Refusal> {
        let Self { principal, session: id } = self;
        state.sessions.get(id).ok_or(Refusal::SessionUnknown(id))?;
        let is_allowed = || state.acts_for(principal, id, true) && state.owner_allows(principal, id, act);
        Ok(!state.rules.enforced || (is_allowed() && (act != Act::Close || state.may_end_holdings(principal, id))))
    }
}

impl Query for ActsFor<'_> {
    type Answer = bool;

    fn answer(&self, state: &State) -> Result<bool, Refusal> {
        self.allows(state, Act::Renew)
    }
}

/// Checks that a principal may bind keys to a session. Refused like [`ActsFor`].
#[derive(Clone, Copy, Debug)]
pub struct MayUse<'a>(pub ActsFor<'a>);

impl Query for MayUse<'_> {
    type Answer = bool;

    fn answer(&self, state: &State) -> Result<bool, Refusal> {
        self.0.allows(state, Act::Use)
    }
}

/// Checks that a principal may close a session. Refused like [`ActsFor`].
#[derive(Clone, Copy, Debug)]
pub struct MayClose<'a>(pub ActsFor<'a>);

impl Query for MayClose<'_> {
    type Answer = bool;

    fn answer(&self, state: &State) -> Result<bool, Refusal> {
        self.0.allows(state, Act::Close)
    }
}

/// Reads which user opened a session, and the session's kind. Refused with
/// [`Refusal::SessionUnknown`] if the session doesn't exist.
#[derive(Clone, Copy, Debug)]
pub struct SessionOwner(pub SessionId);

/// Answers [`SessionOwner`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionOwnerAnswer {
    /// The user's name; empty if anonymous.
    pub principal: Arc<str>,
    /// The session was opened with the machine token.
    pub is_machine: bool,
    /// The session's kind, which determines which callers may act for the session.
    pub kind: SessionKind,
}

impl Query for SessionOwner {
    type Answer = SessionOwnerAnswer;

    fn answer(&self, state: &State) -> Result<SessionOwnerAnswer, Refusal> {
        let session = state.sessions.get(self.0).ok_or(Refusal::SessionUnknown(self.0))?;
        Ok(SessionOwnerAnswer {
            principal: session.principal.clone(),
            is_machine: session.is_machines(),
            kind: session.kind,
        })
    }
}

/// Counts the sessions that a user owns. The empty name has those of the anonymous user, and those
/// without an owner.
#[derive(Clone, Copy, Debug)]
pub struct SessionsOf<'a>(pub &'a str);

impl Query for SessionsOf<'_> {
    type Answer = OwnedSessions;

    fn answer(&self, state: &State) -> Result<OwnedSessions, Refusal> {
        Ok(state.sessions.owners.get(self.0))
    }
}

impl Session {
    fn is_machines(&self) -> bool {
        self.opener == Some(Opener::Machine)
    }

    /// Whether a caller without the machine token has the name under which this session was opened.
    fn is_of(&self, principal: &str) -> bool {
        *self.principal == *principal && !self.is_machines()
    }
}

impl State {
    /// Checks that the caller may act for the sessions that the request names.
    pub(crate) fn admit_principal(&self, request: &Request) -> Result<(), Refusal> {
        let Some(Caller { principal, is_machine, .. }) = &request.by else {
            // A request without a caller is one of two things: a member's own request, or a
            // client's request from a member that didn't know yet that rules are enforced. Refuse
            // the client's request, so that the member authorizes it and tries again.
            let rules = self.rules.revision;
            return if is_members_own(&request.command) { Ok(()) } else { Err(Refusal::RulesChanged { rules }) };
        };
        if *is_machine {
            return Ok(());
        }
        if let Command::CloseSession { id } = request.command
            && !(self.may_end_holdings(principal, id) && self.owner_allows(principal, id, Act::Close))
        {
            return Err(Refusal::SessionForeign(id));
        }
        let ends = matches!(request.command, Command::CloseSession { .. });
        let may_act = |id| self.acts_for(principal, id, ends) && self.owner_allows(principal, id, Act::Use);
        match find_session(request, &|id| !may_act(*id)) {
            Some(foreign) => Err(Refusal::SessionForeign(foreign)),
            None => Ok(()),
        }
    }

    /// Checks that the request's authorization still holds.
    pub(crate) fn admit_rules(&self, request: &Request) -> Result<(), Refusal> {
        let rules = self.rules.revision;
        if request.by.as_ref().is_none_or(|by| by.rules == rules || self.outlasts_change(by, &request.command)) {
            return Ok(());
        }
        #[cfg(madsim)]
        ringfence_probes::hit(ringfence_probes::marks::RULES_CHANGED);
        #[cfg(madsim)]
        ringfence_probes::plant!(RulesNotLookedAtAgain => return Ok(()));
        Err(Refusal::RulesChanged { rules })
    }

    /// Whether a command may run although the rules have changed since its authorization.
    fn outlasts_change(&self, by: &Caller, command: &Command) -> bool {
        match command {
            _ if self.level < LEVEL_ACCESS => false,
            // The member has made this change from the users and roles that it read.
            Command::ChangeAccess(_) => false,
            // One request renews for many callers. A renewal too many never makes two owners.
            Command::RenewSessions { .. } => true,
            _ => by.is_machine || self.rules.has_kept_rights(&by.principal, by.rules),
        }
    }

    /// Whether a session's ownership leaves this act to a principal.
    ///
    /// A session has no owner if it is older than the enforcement of rules, or than this level, or
    /// if it was restored or imported. Its client can't be told from others, so anybody may still
    /// renew it.
    fn owner_allows(&self, principal: &str, id: SessionId, act: Act) -> bool {
        let Some(session) = self.sessions.get(id).filter(|_| self.level >= LEVEL_OWNERS) else { return true };
        let has_owner = session.opener.is_some() || !session.principal.is_empty();
        let is_allowed = match (session.kind, session.keys.is_empty(), act) {
            // The connection decides, or the rights on the lease's keys.
            (SessionKind::Attached, ..) | (SessionKind::Lease, false, _) => true,
            // In etcd, one user may grant a lease for another's keys.
            (SessionKind::Lease, true, Act::Use) => !session.is_machines(),
            // Every stranger is anonymous, so that name counts only if it has a role.
            (_, true, Act::Close) => session.is_of(principal) && (!principal.is_empty() || self.rules.grants("").known),
            _ => session.is_of(principal) || !has_owner,
        };
        is_allowed || self.rules.is_admin(principal)
    }

    /// Whether a principal may end what a session holds. Anybody can be anonymous, so closing a
    /// session without a principal takes the right to release each claim and to delete each key.
    fn may_end_holdings(&self, principal: &str, id: SessionId) -> bool {
        let session = self.sessions.get(id).filter(|it| it.kind == SessionKind::Own && it.principal.is_empty());
        let Some(session) = session.filter(|it| self.level >= LEVEL_ACCESS && !it.keys.is_empty()) else {
            return true;
        };
        let grants = self.rules.grants(principal);
        self.rules.is_admin(principal)
            || session.keys.iter().all(|key| match self.claim_of(key) {
                Some((name, _)) => grants.allow(&Span::Key(name), Rights { lock: true, ..Rights::default() }),
                None => grants.allow(&Span::Key(key.clone()), Rights { write: true, ..Rights::default() }),
            })
    }

    /// Whether a principal may act for a session. `changes_lifetime` is true if the action changes
    /// the session's lifetime (renew or close), and false if it only binds keys to the session.
    /// From feature level 3 on, if the session is another user's lease, both kinds of action
    /// require the right to write all of the session's keys.
    fn acts_for(&self, principal: &str, id: SessionId, changes_lifetime: bool) -> bool {
        let Some(session) = self.sessions.get(id) else { return true };
        let is_foreign = self.level >= LEVEL_TREE && !session.is_of(principal);
        match session.kind {
            SessionKind::Lease if is_foreign && principal.is_empty() => false,
            SessionKind::Lease if !(changes_lifetime || is_foreign) || session.keys.is_empty() => true,
            SessionKind::Lease => {
                let (grants, rights) = (self.rules.grants(principal), Rights { write: true, ..Rights::default() });
                session.keys.iter().all(|key| grants.allow(&Span::Key(key.clone()), rights))
            }
            SessionKind::Own | SessionKind::Attached => {
                session.principal.is_empty() || *session.principal == *principal || self.rules.is_admin(principal)
            }
        }
    }
}

/// Whether members may send this command without a caller: on their own behalf, or for a holder of
/// the machine token.
fn is_members_own(command: &Command) -> bool {
    match command {
        Command::RaiseLevel { .. } | Command::SetInstance { .. } | Command::ChangeAccess(_) => true,
        // A member withdraws the claims of a caller that has stopped waiting.
        Command::Withdraw(_) => true,
        Command::Release { which, .. } => matches!(which, Which::Attempt { .. }),
        _ => false,
    }
}
