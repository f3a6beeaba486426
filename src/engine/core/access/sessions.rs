//! Decides which callers may act for a session. Knowing a session's id isn't enough, since every
//! reader can see session ids.

use std::sync::Arc;

use super::{Caller, Rights};
use crate::command::{Command, Request, SessionId, SessionKind, Span, Which};
use crate::levels::{LEVEL_ACCESS, LEVEL_TREE};
use crate::preconditions::find_session;
use crate::query::Query;
use crate::refusal::Refusal;
use crate::state::State;

/// Checks that a principal may renew a session. Refused with [`Refusal::SessionUnknown`]
/// if the session doesn't exist.
#[derive(Clone, Copy, Debug)]
pub struct ActsFor<'a> {
    /// The caller's name.
    pub principal: &'a str,
    /// The session.
    pub session: SessionId,
}

impl Query for ActsFor<'_> {
    type Answer = bool;

    fn answer(&self, state: &State) -> Result<bool, Refusal> {
        state.sessions.get(self.session).ok_or(Refusal::SessionUnknown(self.session))?;
        Ok(!state.rules.enforced || state.acts_for(self.principal, self.session, true))
    }
}

/// Checks that a principal may close a session. Refused like [`ActsFor`].
#[derive(Clone, Copy, Debug)]
pub struct MayClose<'a>(pub ActsFor<'a>);

impl Query for MayClose<'_> {
    type Answer = bool;

    fn answer(&self, state: &State) -> Result<bool, Refusal> {
        let ActsFor { principal, session } = self.0;
        Ok(state.read(&self.0)? && (!state.rules.enforced || state.may_end_holdings(principal, session)))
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
    /// The session's kind, which determines which callers may act for the session.
    pub kind: SessionKind,
}

impl Query for SessionOwner {
    type Answer = SessionOwnerAnswer;

    fn answer(&self, state: &State) -> Result<SessionOwnerAnswer, Refusal> {
        let session = state.sessions.get(self.0).ok_or(Refusal::SessionUnknown(self.0))?;
        Ok(SessionOwnerAnswer { principal: session.principal.clone(), kind: session.kind })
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
            && !self.may_end_holdings(principal, id)
        {
            return Err(Refusal::SessionForeign(id));
        }
        let ends = matches!(request.command, Command::CloseSession { .. });
        match find_session(request, &|id| !self.acts_for(principal, *id, ends)) {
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

    /// Whether a principal may end what a session holds. A session without an owner lets anybody
    /// act for it, so closing it takes the right to release each claim and to delete each key.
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
        let is_foreign = self.level >= LEVEL_TREE && *session.principal != *principal;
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
