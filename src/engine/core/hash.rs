//! Hashes that are the same on every machine and in every build.
//!
//! The bytes that `std::hash` produces depend on the platform and the compiler. So input is first
//! encoded canonically: numbers as eight little-endian bytes, byte strings with a length prefix.

use core::net::IpAddr;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::access::{AccessChange, Rights, Role, Rule, User};
use crate::author::{Author, Writer};
use crate::claims::calls::CallClaims;
use crate::command::{
    Claim, Command, Compare, Delete, Mode, Op, OpenSession, Opener, Put, PutClaim, PutEnd, Relation, SessionId,
    SessionKind, SetEnd, Span, Target, Txn, Which,
};
use crate::query::{Filter, Range, Select, Sort};

/// A byte string longer than this is replaced by its hash, so that an entry's digest stays small.
const INLINE_BYTES_MAX: usize = 64;

/// Collects the canonical encoding of the data to hash.
#[derive(Debug, Default)]
pub(crate) struct Digest(Vec<u8>);

impl Digest {
    /// Adds a tag that identifies the kind of the following data.
    pub fn tag(&mut self, tag: u8) -> &mut Self {
        self.0.push(tag);
        self
    }

    pub fn number(&mut self, number: u64) -> &mut Self {
        self.0.extend_from_slice(&number.to_le_bytes());
        self
    }

    pub fn flag(&mut self, flag: bool) -> &mut Self {
        self.tag(u8::from(flag))
    }

    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.number(bytes.len() as u64);
        if bytes.len() <= INLINE_BYTES_MAX {
            self.0.extend_from_slice(bytes);
            self
        } else {
            self.number(xxh3_64(bytes))
        }
    }

    pub fn session(&mut self, session: Option<SessionId>) -> &mut Self {
        self.number(session.map_or(0, |id| id.0))
    }

    pub fn mode(&mut self, mode: Mode) -> &mut Self {
        match mode {
            Mode::Exclusive => self.tag(0),
            Mode::Shared => self.tag(1),
            Mode::Semaphore(permits) => self.tag(2).number(u64::from(permits)),
        }
    }

    pub fn author(&mut self, author: &Author) -> &mut Self {
        match author {
            Author::Client(Writer { address, user, is_machine }) => {
                self.tag(0).bytes(user.as_bytes()).flag(*is_machine);
                match address {
                    Some(IpAddr::V4(address)) => self.bytes(&address.octets()),
                    Some(IpAddr::V6(address)) => self.bytes(&address.octets()),
                    None => self.bytes(&[]),
                }
            }
            Author::SessionExpiry => self.tag(1),
            Author::KeyExpiry => self.tag(2),
            Author::Cleanup => self.tag(3),
        }
    }

    /// Adds a marker that precedes fields which older releases didn't have. Callers must add the
    /// marker and those fields only if the fields differ from their defaults, so that a request has
    /// the same hash before and after an upgrade. The marker can't be confused with a length or a
    /// tag.
    pub fn more(&mut self) -> &mut Self {
        self.number(u64::MAX)
    }

    /// Adds a session's owner, kind, password and connection, unless they are the defaults.
    pub fn opened(&mut self, session: &OpenSession) {
        let OpenSession { principal, opener, kind, password, connection, .. } = session;
        if let Some(opener) = opener {
            self.more().more().flag(*opener == Opener::Machine);
        }
        if principal.is_empty() && *kind == SessionKind::Own {
            return;
        }
        self.more().bytes(principal.as_bytes()).session_kind(*kind).bytes(password).number(*connection);
    }

    /// Adds a change of users, roles or rules.
    pub fn access(&mut self, change: &AccessChange) {
        match change {
            AccessChange::PutUser(User { name, password, roles }) => {
                self.tag(0).bytes(name.as_bytes()).bytes(password).number(roles.len() as u64);
                for role in roles {
                    self.bytes(role.as_bytes());
                }
            }
            AccessChange::DeleteUser(name) => drop(self.tag(1).bytes(name.as_bytes())),
            AccessChange::PutRole(Role { name, rules }) => {
                self.tag(2).bytes(name.as_bytes()).number(rules.len() as u64);
                for Rule { span, rights: Rights { read, write, lock, admin } } in rules {
                    feed_span(self, span);
                    self.flag(*read).flag(*write).flag(*lock).flag(*admin);
                }
            }
            AccessChange::DeleteRole(name) => drop(self.tag(3).bytes(name.as_bytes())),
            AccessChange::Enforce(enforced) => drop(self.tag(4).flag(*enforced)),
            AccessChange::AddPassword { user, password } => drop(self.tag(5).bytes(user.as_bytes()).bytes(password)),
            AccessChange::RetirePassword(user) => drop(self.tag(6).bytes(user.as_bytes())),
            AccessChange::SetQuotas { role, quotas } => {
                self.tag(7).bytes(role.as_bytes());
                for (_, quota) in quotas.named() {
                    self.flag(quota.is_some()).number(quota.unwrap_or(0));
                }
            }
        }
    }

    fn session_kind(&mut self, kind: SessionKind) -> &mut Self {
        self.tag(match kind {
            SessionKind::Own => 0,
            SessionKind::Lease => 1,
            SessionKind::Attached => 2,
        })
    }

    /// Hashes the collected bytes, seeded with an earlier hash.
    pub fn chain(&self, earlier: u64) -> u64 {
        xxh3_64_with_seed(&self.0, earlier)
    }
}

/// Hashes a command. The hash distinguishes a retry from a different request that reuses the
/// sequence number.
pub(crate) fn command(command: &Command) -> u64 {
    // Most commands fit, so the buffer needn't grow.
    let mut digest = Digest(Vec::with_capacity(256));
    feed_command(&mut digest, command);
    digest.chain(0)
}

fn feed_command(digest: &mut Digest, command: &Command) {
    match command {
        Command::Txn(txn) => feed_txn(digest.tag(0), txn),
        Command::Tree(tree) => digest.tag(14).tree(tree),
        Command::Compact { revision } => {
            digest.tag(1).number(*revision);
        }
        Command::OpenSession(session) => {
            let OpenSession { id, ttl_ms, owner, .. } = session;
            digest.tag(2).number(id.0).number(*ttl_ms).bytes(owner.as_bytes());
            digest.opened(session);
        }
        Command::RenewSessions { ids } => {
            digest.tag(3).number(ids.len() as u64);
            for id in ids {
                digest.number(id.0);
            }
        }
        Command::AdoptSession { id, connection, principal } => {
            digest.tag(19).number(id.0).number(*connection).bytes(principal.as_bytes());
        }
        Command::AttachSession { id, password, connection } => {
            digest.tag(11).number(id.0).bytes(password).number(*connection);
        }
        Command::CloseSession { id } => {
            digest.tag(4).number(id.0);
        }
        Command::Claim(claim) => feed_claim(digest.tag(5), claim),
        Command::Release { name, session, which } => {
            digest.tag(6).bytes(name).number(session.0);
            match which {
                Which::Token(token) => digest.tag(0).number(*token),
                Which::Suffix(suffix) => digest.tag(1).bytes(suffix),
                Which::Attempt { suffix, attempt } => digest.tag(2).bytes(suffix).number(*attempt),
            };
        }
        Command::Withdraw(claims) => feed_call_claims(digest.tag(20), claims),
        Command::Requeue(claims) => feed_call_claims(digest.tag(21), claims),
        Command::ForceRelease { name, token, reason } => {
            digest.tag(7).bytes(name).number(*token);
            if !reason.is_empty() {
                digest.more().bytes(reason.as_bytes());
            }
        }
        Command::SetPermits { name, permits } => {
            digest.tag(12).bytes(name).number((*permits).into());
        }
        Command::Proclaim { name, session, token, value } => {
            digest.tag(8).bytes(name).number(session.0).number(*token).bytes(value);
        }
        Command::AdvanceRevision { to } => {
            digest.tag(10).number(*to);
        }
        Command::ChangeAccess(change) => digest.tag(13).access(change),
        Command::SetInstance { instance } => drop(digest.tag(15).number(*instance)),
        Command::RaiseLevel { level } => {
            digest.tag(9).number(u64::from(*level));
        }
    }
}

fn feed_claim(digest: &mut Digest, claim: &Claim) {
    let Claim { name, session, suffix, mode, value, attempt, call, only_if_free } = claim;
    digest.bytes(name).number(session.0).bytes(suffix).mode(*mode).bytes(value).number(*attempt).flag(*only_if_free);
    if *call != 0 {
        digest.more().number(*call);
    }
}

fn feed_call_claims(digest: &mut Digest, CallClaims { names, session, suffix, call }: &CallClaims) {
    digest.number(session.0).bytes(suffix).number(call.id).number(call.attempt);
    for name in names {
        digest.bytes(name);
    }
}

fn feed_txn(digest: &mut Digest, txn: &Txn) {
    let Txn { compare, then, otherwise } = txn;
    digest.number(compare.len() as u64);
    for compare in compare {
        feed_compare(digest, compare);
    }
    for list in [then, otherwise] {
        digest.number(list.len() as u64);
        for op in list {
            feed_op(digest, op);
        }
    }
}

fn feed_compare(digest: &mut Digest, compare: &Compare) {
    let relation = match compare.relation {
        Relation::Equal => 0,
        Relation::NotEqual => 1,
        Relation::Less => 2,
        Relation::Greater => 3,
    };
    match &compare.span {
        Span::Key(key) => digest.bytes(key).tag(relation),
        span => {
            feed_span(digest.more(), span);
            digest.tag(relation)
        }
    };
    if compare.value_required {
        digest.more();
    }
    match &compare.target {
        Target::Value(value) => digest.tag(0).bytes(value),
        Target::CreateRevision(revision) => digest.tag(1).number(*revision),
        Target::ModRevision(revision) => digest.tag(2).number(*revision),
        Target::Version(version) => digest.tag(3).number(*version),
        Target::Session(session) => digest.tag(4).number(*session),
        Target::Holds(token) => digest.tag(5).number(*token),
        Target::End(end_ms) => digest.tag(6).number(*end_ms),
        Target::Clock(clock_ms) => digest.tag(7).number(*clock_ms),
    };
}

fn feed_op(digest: &mut Digest, op: &Op) {
    match op {
        Op::Put(Put { key, value, session, sequential, prev, keep_value, keep_session, claim, anew, end }) => {
            digest.tag(0).bytes(key).bytes(value).session(*session).flag(*sequential).flag(*prev);
            if (*keep_value, *keep_session, *claim, *anew) != (false, false, PutClaim::Refuse, false) {
                let claim = match claim {
                    PutClaim::Refuse => 0,
                    PutClaim::Change => 1,
                    PutClaim::Join => 2,
                };
                digest.more().flag(*keep_value).flag(*keep_session).tag(claim).flag(*anew);
            }
            match end {
                PutEnd::Never => {}
                PutEnd::Keep => drop(digest.more().tag(2)),
                PutEnd::AfterMs(after_ms) => drop(digest.more().tag(3).number(*after_ms)),
            }
        }
        Op::End(SetEnd { key, after_ms }) => {
            digest.tag(4).bytes(key).flag(after_ms.is_some()).number(after_ms.unwrap_or(0));
        }
        Op::Delete(Delete { span, prev, release_claims }) => {
            feed_span(digest.tag(1).flag(*prev), span);
            if *release_claims {
                digest.more();
            }
        }
        Op::Txn(txn) => feed_txn(digest.tag(3), txn),
        Op::Range(Range { select, limit, keys_only, count_only, revision, descending, sort, filter, whole }) => {
            digest.tag(2).number(*limit as u64).number(*revision);
            digest.flag(*keys_only).flag(*count_only).flag(*descending);
            match select {
                Select::Span(span) => feed_span(digest.tag(0), span),
                Select::Children(path) => {
                    digest.tag(1).bytes(path);
                }
            }
            if (*sort, *filter, *whole) != (Sort::Key, Filter::default(), false) {
                let sort = match sort {
                    Sort::Key => 0,
                    Sort::Version => 1,
                    Sort::CreateRevision => 2,
                    Sort::ModRevision => 3,
                    Sort::Value => 4,
                };
                digest.more().tag(sort).flag(*whole);
                for (min, max) in [filter.create_revision, filter.mod_revision] {
                    digest.number(min).number(max);
                }
            }
        }
    }
}

fn feed_span(digest: &mut Digest, span: &Span) {
    match span {
        Span::Key(key) => digest.tag(0).bytes(key),
        Span::Between { start, end } => digest.tag(1).bytes(start).bytes(end),
        Span::Prefix(prefix) => digest.tag(2).bytes(prefix),
        Span::From(start) => digest.tag(3).bytes(start),
    };
}
