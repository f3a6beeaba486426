//! The one record of each claim that has ended, and of each node that has ended with its ZooKeeper
//! session. The audit trail, the lock history, the page, the log and the metrics all read it.

use ringfence_core::{Command, EndedBy, Entry, Grant, JobOutcome, Outcome, Remark, Revision, SessionId, Tenure, Token};

use ringfence_proto::v1::{self, job_outcome};

/// Begins each description of a session that a member has made up for a client without one.
pub(crate) const NAMELESS: &str = "gRPC client";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// A client released the claim, or a member withdrew it for its client.
    Released,
    /// A client deleted the claim's key, which is how etcd's clients release.
    Deleted,
    Forced,
    Expired,
    /// A client closed the claim's session.
    Closed,
    /// An operator closed the claim's session, and said so.
    ClosedByForce,
    /// The holder had lost its lock by its own judgement, and said so.
    GaveUp,
}

/// A claim that has ended. Times come from the leader's wall clock. `T` is the type of the text
/// fields: either bytes, or offsets into a buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold<T> {
    pub name: T,
    /// The description of the claim's session.
    pub owner: T,
    /// The user who opened the session; empty if anonymous.
    pub user: T,
    /// The user whose request ended the claim; empty if the entry names none.
    pub by: T,
    /// An operator's reason, or the holder's cause for giving up; may be empty. With an outcome,
    /// the programs that the holder had to stop.
    pub reason: T,
    /// The start of the claim's value.
    pub value: T,
    pub session: SessionId,
    pub token: Token,
    pub ttl_ms: u64,
    /// 0 for a node.
    pub claimed_wall_ms: u64,
    /// When the claim got the lock; `None` if it never did.
    pub granted_wall_ms: Option<u64>,
    pub ended_wall_ms: u64,
    /// The newest revision after the entry that ended the claim.
    pub revision: Revision,
    pub ending: Ending,
    /// How the work ended, if the holder said so as it let the lock go.
    pub outcome: Option<v1::JobOutcome>,
    /// The hold is a node whose name no ACL hid.
    pub is_public_node: bool,
}

/// Describes the claims that an entry ended, in the order of `outcome.ended`.
pub(crate) fn holds<'a>(entry: &'a Entry, outcome: &'a Outcome) -> impl Iterator<Item = Hold<&'a [u8]>> {
    outcome.ended.iter().zip(&outcome.tenures).map(|(claim, tenure)| hold(entry, outcome, claim, tenure))
}

/// Describes the nodes that an entry ended with their sessions. Leaves out the remains of a huge
/// session that an earlier entry closed, because this entry doesn't say who did that.
pub(crate) fn nodes<'a>(entry: &'a Entry, outcome: &'a Outcome) -> impl Iterator<Item = Hold<&'a [u8]>> {
    let known = outcome.ended_nodes.iter().filter(|(_, tenure)| tenure.ended_by != EndedBy::EarlierClose);
    known.map(|(node, tenure)| hold(entry, outcome, node, tenure))
}

fn hold<'a>(entry: &'a Entry, outcome: &Outcome, claim: &'a Grant, tenure: &'a Tenure) -> Hold<&'a [u8]> {
    let (ending, by, reason) = cause(entry, tenure);
    let hold = Hold {
        name: &claim.name[..],
        owner: tenure.session_owner.as_bytes(),
        user: tenure.session_user.as_bytes(),
        by: by.as_bytes(),
        reason: reason.as_bytes(),
        value: &tenure.value,
        session: claim.session,
        token: claim.token,
        ttl_ms: tenure.ttl_ms,
        claimed_wall_ms: tenure.claimed_wall_ms,
        granted_wall_ms: tenure.granted_wall_ms,
        ended_wall_ms: entry.wall_ms,
        revision: outcome.revision,
        ending,
        outcome: None,
        is_public_node: tenure.is_name_public,
    };
    let EndedBy::Request(position) = tenure.ended_by else { return hold };
    // Another user can't speak for the holder, and a waiter has done no work.
    let is_holders_word = hold.granted_wall_ms.is_some() && !hold.is_lost();
    let outcome = entry.requests[position].outcome.filter(|_| is_holders_word).map(message);
    match remark(entry, position) {
        Some(Remark::Stopped(names)) if outcome.is_some() => Hold { outcome, reason: names.as_bytes(), ..hold },
        _ => Hold { outcome, ..hold },
    }
}

/// Finds the remark on the request at this position.
///
/// Logs of version 0.9 have it in the next request: an `AttachSession` to connection 0, which every
/// version refuses, with the text as its password.
fn remark(entry: &Entry, position: usize) -> Option<Remark<&str>> {
    if let Some(remark) = &entry.requests[position].remark {
        return Some(remark.as_deref());
    }
    let [explained, next, ..] = &entry.requests[position..] else { return None };
    let (Command::CloseSession { id } | Command::Release { session: id, .. }) = &explained.command else { return None };
    let Command::AttachSession { id: attached, password, connection: 0 } = &next.command else { return None };
    let text = str::from_utf8(password).ok().filter(|_| attached == id)?;
    text.strip_prefix("gave up: ").map(Remark::GaveUp).or_else(|| text.strip_prefix("forced: ").map(Remark::Forced))
}

fn message(outcome: JobOutcome) -> v1::JobOutcome {
    v1::JobOutcome::from(match outcome {
        JobOutcome::Succeeded(succeeded) => job_outcome::Outcome::Succeeded(succeeded),
        JobOutcome::ExitCode(code) => job_outcome::Outcome::ExitCode(code),
        JobOutcome::Signal(signal) => job_outcome::Outcome::Signal(signal),
    })
}

/// Returns how a claim ended, which user ended it, and the reason that the user gave.
fn cause<'a>(entry: &'a Entry, tenure: &Tenure) -> (Ending, &'a str, &'a str) {
    let position = match tenure.ended_by {
        EndedBy::Expiry => return (Ending::Expired, "", ""),
        EndedBy::EarlierClose => return (Ending::Closed, "", ""),
        EndedBy::Request(position) => position,
    };
    let request = &entry.requests[position];
    let by = request.by.as_ref().map_or("", |caller| &caller.principal);
    match (&request.command, remark(entry, position)) {
        // Another user must not pass its own act off as the holder's.
        (_, Some(Remark::GaveUp(cause))) if by.is_empty() || *by == *tenure.session_user => (Ending::GaveUp, by, cause),
        (Command::ForceRelease { reason, .. }, _) => (Ending::Forced, by, reason),
        (Command::CloseSession { .. }, Some(Remark::Forced(reason))) => (Ending::ClosedByForce, by, reason),
        // This is a ZooKeeper session's own client, even if it has logged in since it opened it.
        (Command::CloseSession { .. }, _) if request.connection != 0 => (Ending::Closed, "", ""),
        (Command::CloseSession { .. }, _) => (Ending::Closed, by, ""),
        (Command::Release { .. } | Command::Withdraw(_) | Command::Requeue(_), _) => (Ending::Released, by, ""),
        _ => (Ending::Deleted, by, ""),
    }
}

impl<T> Hold<T> {
    pub(crate) fn map<U>(&self, mut convert: impl FnMut(&T) -> U) -> Hold<U> {
        Hold {
            name: convert(&self.name),
            owner: convert(&self.owner),
            user: convert(&self.user),
            by: convert(&self.by),
            reason: convert(&self.reason),
            value: convert(&self.value),
            session: self.session,
            token: self.token,
            ttl_ms: self.ttl_ms,
            claimed_wall_ms: self.claimed_wall_ms,
            granted_wall_ms: self.granted_wall_ms,
            ended_wall_ms: self.ended_wall_ms,
            revision: self.revision,
            ending: self.ending,
            outcome: self.outcome,
            is_public_node: self.is_public_node,
        }
    }
}

impl Hold<&[u8]> {
    /// Whether the entry names another user than the owner. Ordinary releases close sessions and
    /// delete keys too, so only the user tells them from a loss.
    pub fn was_ended_by_another(&self) -> bool {
        !self.by.is_empty() && self.by != self.user
    }

    /// Whether the work under the hold succeeded. `None` if its holder didn't say.
    pub fn is_success(&self) -> Option<bool> {
        self.outcome?.is_success()
    }

    /// Whether the claim owned its lock, and its holder didn't release it of its own accord.
    pub fn is_lost(&self) -> bool {
        let is_ordinary = matches!(self.ending, Ending::Released | Ending::Deleted | Ending::Closed);
        (!is_ordinary || self.was_ended_by_another()) && self.granted_wall_ms.is_some()
    }
}
