//! Connects a [`Service`] to its caller's meter, for `ringfence cluster top`.

use ringfence_core::{Command, Request, Span};

use super::{callers::Callers, service::Service};
use crate::{
    access::authorization::{Guarded, Need},
    errors::Result,
    proposer::Replies,
    telemetry::callers::{Caller, Identity, Meter},
};

/// A longer name is cut. Certificates and issuers' tokens may have names of any length.
const NAME_BYTES_MAX: usize = 256;

impl Service {
    /// Looks up the meter of this service's principal. That takes a lock which all callers share,
    /// so do it once for a connection or a login.
    pub(super) fn find_meter(&self) -> Meter {
        let (member, principal) = (self.member(), self.principal());
        let Some(address) = principal.address() else { return Meter::default() };
        let identity = match principal.name() {
            _ if principal.has_the_machine() => Identity::Machine,
            // Anybody can write a user's name into a token. But an expired token was the user's.
            _ if principal.check_despite_expiry(&member.replica).is_err() => Identity::Rejected,
            "" => Identity::Anonymous,
            name => Identity::User(name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned()),
        };
        member.history.callers.meter(Caller { address, identity })
    }

    /// Counts the first key or lock name of a request, unless the protocol counts its requests.
    pub(crate) fn count_key(&self, request: &dyn Guarded) {
        let first = |need| match need {
            Need::Read(span)
            | Need::Write(span)
            | Need::ReadWithinAcls(span)
            | Need::WriteWithinAcls(span)
            | Need::Lock(span)
            | Need::See(span) => Some(span),
            Need::Login | Need::Role | Need::Admin => None,
        };
        let start = |(Span::Key(key) | Span::Prefix(key) | Span::From(key) | Span::Between { start: key, .. })| key;
        if self.is_counted() {
            self.meter().count_key(|| request.needs().into_iter().find_map(first).map(start));
        }
    }

    /// Notes the sessions that these writes have opened.
    pub(super) fn note_opened(&self, requests: &[Request], replies: &Result<Replies>) {
        for (request, reply) in requests.iter().zip(replies.iter().flatten()) {
            if let (Command::OpenSession(opened), Ok(_), true) = (&request.command, reply, self.is_counted()) {
                self.meter().note_sessions([opened.id]);
            }
        }
    }
}

impl Callers {
    /// Starts keeping the callers' load of the last minute, until the member stops.
    pub fn keep_ledger(&self) {
        let member = self.anonymous().member();
        let (keeps, stopping) = (member.history.callers.clone().keep(member.replica.clone()), member.stopping.clone());
        ringfence_replica::spawn(async move { stopping.run(keeps).await });
    }
}
