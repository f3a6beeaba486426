//! Stateless validation of a whole command.

use crate::check::{check_limit, check_name, check_session};
use crate::command::{Claim, Command, Mode, OpenSession, SessionKind, Which};
use crate::limits::{
    self, CLAIM_VALUE_BYTES_MAX, OWNER_BYTES_MAX, PASSWORD_HASH_BYTES_MAX, PERMITS_MAX, PRINCIPAL_BYTES_MAX,
    REASON_BYTES_MAX, RENEWALS_MAX, REVISION_ADVANCE_MAX, SUFFIX_BYTES_MAX, TTL_MS_MIN,
};
use crate::refusal::Refusal;
use crate::transaction::check_txn;

impl Command {
    /// Validates sizes, counts, ranges and names, without reading the state. Some limits depend on
    /// the [level](crate::levels), so `apply` repeats the check at the state's level.
    ///
    /// # Errors
    /// The [`Refusal`] that `apply` would return at this level.
    pub fn check(&self, level: u32) -> Result<(), Refusal> {
        match self {
            Self::Txn(txn) => check_txn(txn, level, false),
            Self::Tree(tree) => tree.check(level),
            Self::Compact { revision: 0 } => Err(Refusal::InvalidArgument("revisions begin at 1".to_owned())),
            Self::Compact { .. } | Self::RaiseLevel { .. } | Self::SetInstance { .. } => Ok(()),
            Self::OpenSession(OpenSession { id, ttl_ms, owner, principal, opener, kind, password, connection }) => {
                check_session(*id)?;
                if opener.is_some() && !principal.is_empty() {
                    return Err(Refusal::InvalidArgument("a session has only one owner".to_owned()));
                }
                let max_ms = limits::at(level).ttl_ms_max;
                if !(TTL_MS_MIN..=max_ms).contains(ttl_ms) {
                    return Err(Refusal::TtlOutOfRange { min_ms: TTL_MS_MIN, max_ms, actual_ms: *ttl_ms });
                }
                check_limit("owner bytes", owner.len(), OWNER_BYTES_MAX)?;
                check_limit("principal bytes", principal.len(), PRINCIPAL_BYTES_MAX)?;
                check_limit("password hash bytes", password.len(), PASSWORD_HASH_BYTES_MAX)?;
                let has_both = !password.is_empty() && *connection != 0;
                let has_neither = password.is_empty() && *connection == 0;
                if if *kind == SessionKind::Attached { has_both } else { has_neither } {
                    return Ok(());
                }
                let why = "an attached session needs a password and a connection; other sessions must have neither";
                Err(Refusal::InvalidArgument(why.to_owned()))
            }
            Self::AdvanceRevision { to } if *to > REVISION_ADVANCE_MAX => {
                let (limit, actual) = (REVISION_ADVANCE_MAX, *to);
                Err(Refusal::LimitExceeded { what: "revision".to_owned(), limit, actual })
            }
            Self::AdvanceRevision { .. } => Ok(()),
            Self::ChangeAccess(change) => change.check(level),
            Self::RenewSessions { ids } => check_limit("sessions to renew", ids.len(), RENEWALS_MAX),
            // Stored logs carry remarks for the lock history as such requests: see `remark.rs` in
            // the service. Every level must refuse them, so that they never change the state.
            Self::AttachSession { connection: 0, .. } => {
                Err(Refusal::InvalidArgument("connections are numbered from 1 on".to_owned()))
            }
            Self::AdoptSession { id, principal, .. } => {
                check_session(*id)?;
                check_limit("principal bytes", principal.len(), PRINCIPAL_BYTES_MAX)
            }
            Self::AttachSession { id, password, .. } => {
                check_session(*id)?;
                check_limit("password hash bytes", password.len(), PASSWORD_HASH_BYTES_MAX)
            }
            Self::CloseSession { id } => check_session(*id),
            Self::Claim(claim) => check_claim(claim, level),
            Self::Release { name, session, which } => {
                check_name(name, level)?;
                check_session(*session)?;
                match which {
                    Which::Token(_) => Ok(()),
                    Which::Suffix(suffix) | Which::Attempt { suffix, .. } => check_suffix(suffix),
                }
            }
            Self::Withdraw(claims) | Self::Requeue(claims) => {
                claims.names.iter().try_for_each(|name| check_name(name, level))?;
                check_session(claims.session)?;
                check_suffix(&claims.suffix)
            }
            Self::ForceRelease { name, reason, .. } => {
                check_name(name, level)?;
                check_limit("reason bytes", reason.len(), REASON_BYTES_MAX)
            }
            Self::SetPermits { name, permits } => {
                check_name(name, level)?;
                check_limit("permits", *permits as usize, PERMITS_MAX as usize)
            }
            Self::Proclaim { name, session, value, .. } => {
                check_name(name, level)?;
                check_session(*session)?;
                check_limit("claim value bytes", value.len(), CLAIM_VALUE_BYTES_MAX)
            }
        }
    }
}

fn check_suffix(suffix: &[u8]) -> Result<(), Refusal> {
    check_limit("suffix bytes", suffix.len(), SUFFIX_BYTES_MAX)?;
    if suffix.iter().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(byte)) {
        return Ok(());
    }
    Err(Refusal::InvalidName("a suffix may contain only letters, digits, dots, underscores and hyphens".to_owned()))
}

fn check_claim(claim: &Claim, level: u32) -> Result<(), Refusal> {
    check_name(&claim.name, level)?;
    check_suffix(&claim.suffix)?;
    check_session(claim.session)?;
    check_limit("claim value bytes", claim.value.len(), CLAIM_VALUE_BYTES_MAX)?;
    match claim.mode {
        Mode::Semaphore(0) => Err(Refusal::InvalidArgument("a semaphore needs at least one permit".to_owned())),
        Mode::Semaphore(permits) => check_limit("permits", permits as usize, PERMITS_MAX as usize),
        Mode::Exclusive | Mode::Shared => Ok(()),
    }
}
