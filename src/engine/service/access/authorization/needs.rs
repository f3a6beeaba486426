//! The permissions that each command and query needs.

use std::fmt;

use bytes::Bytes;
use ringfence_core::{
    Command, Compare, Delete, Op, Put, PutClaim, Span, Target, Txn,
    access::{Access, Grants, Rights},
    query::{
        EndOf, KeyHistory, LargerThan, Owner, Page, Queue, Queues, Range, ReadTxn, Select, Session, Sessions, Stats,
        WholeRange,
    },
    tree::{Action, Children, Node, ROOT_KEY, TreeOp, key_of, path_of},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// Permission to read these keys. See [`Need::past_acls`].
    Read(Span),
    /// Permission to write these keys. See [`Need::past_acls`].
    Write(Span),
    /// Permission to read these keys in a way that gets around no ACL: with ZooKeeper's own calls,
    /// or by comparing something other than a value.
    ReadWithinAcls(Span),
    /// Permission to write these keys with ZooKeeper's own calls.
    WriteWithinAcls(Span),
    /// Permission to claim all of these lock names.
    Lock(Span),
    /// Permission to see the owners and waiters of these lock names. A caller has it if it has
    /// either read or lock permission on the names.
    See(Span),
    /// The caller must be logged in, unless the anonymous user has a role.
    Login,
    /// The caller must be a user with a role.
    Role,
    Admin,
}

/// A command or query that says which permissions it needs.
#[diagnostic::on_unimplemented(
    message = "`{Self}` doesn't say which rights it needs",
    note = "the core's queries implement it in src/engine/service/access/authorization/needs.rs; combine several queries in a tuple"
)]
pub trait Guarded {
    fn needs(&self) -> Vec<Need>;

    /// Whether even a port that refuses the caller answers this.
    fn is_public(&self) -> bool {
        false
    }
}

const READ: Rights = Rights { read: true, write: false, lock: false, admin: false };
const WRITE: Rights = Rights { read: false, write: true, lock: false, admin: false };
const LOCK: Rights = Rights { read: false, write: false, lock: true, admin: false };
const ADMIN: Rights = Rights { read: false, write: false, lock: false, admin: true };

impl Need {
    /// Returns the permissions that correspond to these rights on these keys.
    pub fn of(Rights { read, write, lock, admin }: Rights, keys: &Span) -> impl Iterator<Item = Self> {
        let needs = [
            read.then(|| Self::Read(keys.clone())),
            write.then(|| Self::Write(keys.clone())),
            lock.then(|| Self::Lock(keys.clone())),
            admin.then_some(Self::Admin),
        ];
        needs.into_iter().flatten()
    }

    /// Returns what this need becomes once ZooKeeper's tree is founded, if it touches the tree.
    ///
    /// Only ZooKeeper's calls obey ACLs, and old versions of a key have no ACL to filter by. So any
    /// other call needs its right on all keys, which no role for ZooKeeper's clients has.
    pub(super) fn past_acls(&self) -> Option<Self> {
        match self {
            Self::Read(keys) if touches_tree(keys) => Some(Self::Read(everything())),
            Self::Write(keys) if touches_tree(keys) => Some(Self::Write(everything())),
            _ => None,
        }
    }

    pub(super) fn is_met(&self, grants: &Grants) -> bool {
        match self {
            Self::Read(keys) | Self::ReadWithinAcls(keys) => grants.allow(keys, READ),
            Self::Write(keys) | Self::WriteWithinAcls(keys) => grants.allow(keys, WRITE),
            Self::Lock(names) => grants.allow(names, LOCK),
            Self::See(names) => grants.allow(names, READ) || grants.allow(names, LOCK),
            // `Principal::authorize` also accepts `Login` from any caller with a name.
            Self::Login | Self::Role => grants.known,
            Self::Admin => grants.allow(&everything(), ADMIN),
        }
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (verb, keys) = match self {
            Self::Read(keys) | Self::ReadWithinAcls(keys) => ("read", keys),
            Self::Write(keys) | Self::WriteWithinAcls(keys) => ("write", keys),
            Self::Lock(names) => ("lock", names),
            Self::See(names) => ("read or lock", names),
            Self::Login => return write!(f, "use sessions without a login"),
            Self::Role => return write!(f, "use the cluster without a role"),
            Self::Admin => return write!(f, "administer the cluster"),
        };
        let text = |bytes: &Bytes| bytes.escape_ascii().to_string();
        match keys {
            Span::Key(key) => write!(f, "{verb} \"{}\"", text(key)),
            Span::Prefix(prefix) if prefix.is_empty() => write!(f, "{verb} everything"),
            Span::From(start) if start.is_empty() => write!(f, "{verb} everything"),
            Span::Prefix(prefix) => write!(f, "{verb} all that begins with \"{}\"", text(prefix)),
            Span::From(start) => write!(f, "{verb} all from \"{}\" on", text(start)),
            Span::Between { start, end } => write!(f, "{verb} all from \"{}\" up to \"{}\"", text(start), text(end)),
        }
    }
}

impl Guarded for Command {
    fn needs(&self) -> Vec<Need> {
        let name = |name: &Bytes| Span::Key(name.clone());
        match self {
            Self::Txn(txn) => {
                let mut needs = Vec::with_capacity(txn.then.len());
                txn_needs(txn, &mut needs);
                needs
            }
            Self::Tree(tree) if tree.is_repair() => vec![Need::Admin],
            // An operation without a path always fails, so it needs no permission on any key. But
            // every tree command needs a role, because even an empty command creates a revision.
            Self::Tree(tree) => {
                tree.ops.iter().filter(|op| !op.path.is_empty()).map(node_need).chain([Need::Role]).collect()
            }
            Self::OpenSession(_) => vec![Need::Role],
            // The state machine authorizes these commands itself, since it knows the sessions'
            // owners, passwords and connections.
            Self::RenewSessions { .. }
            | Self::CloseSession { .. }
            | Self::AttachSession { .. }
            | Self::AdoptSession { .. } => Vec::new(),
            Self::Claim(claim) => vec![Need::Lock(name(&claim.name))],
            Self::Withdraw(claims) | Self::Requeue(claims) => claims.names.iter().map(name).map(Need::Lock).collect(),
            Self::Release { name: released, .. } => vec![Need::Lock(name(released))],
            Self::Proclaim { name: proclaimed, .. } => vec![Need::Lock(name(proclaimed))],
            // Setting the permits affects other users' claims, so the caller also needs write
            // permission.
            Self::SetPermits { name: set, .. } => vec![Need::Lock(name(set)), Need::Write(name(set))],
            Self::ForceRelease { .. }
            | Self::Compact { .. }
            | Self::AdvanceRevision { .. }
            | Self::ChangeAccess(_)
            | Self::RaiseLevel { .. }
            | Self::SetInstance { .. } => vec![Need::Admin],
        }
    }
}

fn node_need(TreeOp { path, action }: &TreeOp) -> Need {
    match action {
        Action::Found | Action::Import(_) => Need::Admin,
        Action::Check { .. } => Need::ReadWithinAcls(node_keys(path)),
        Action::Create { sequential: true, .. } => {
            Need::WriteWithinAcls(Span::Prefix([ROOT_KEY, path].concat().into()))
        }
        Action::Create { .. } | Action::Delete { .. } | Action::SetData { .. } | Action::SetAcl { .. } => {
            Need::WriteWithinAcls(node_keys(path))
        }
    }
}

/// Returns the keys whose permissions control access to this node. For the root node, returns the
/// keys of all nodes, so that a rule for the prefix `zk/` covers the root too.
fn node_keys(path: &[u8]) -> Span {
    if path == b"/" { keys_below(path) } else { Span::Key(key_of(path)) }
}

/// The keys of ZooKeeper's root node, and of all other nodes.
pub(crate) fn tree_keys() -> [Span; 2] {
    [Span::Key(Bytes::from_static(ROOT_KEY)), keys_below(b"/")]
}

fn touches_tree(keys: &Span) -> bool {
    // Nearly all requests name one key, and this spares them the allocations.
    if let Span::Key(key) = keys {
        return path_of(key).is_some();
    }
    let (start, end) = keys.edges();
    let is_before = |key: &Bytes, end: &Option<Bytes>| end.as_ref().is_none_or(|end| key < end);
    tree_keys().iter().map(Span::edges).any(|(from, to)| is_before(&start, &to) && is_before(&from, &end))
}

fn keys_below(path: &[u8]) -> Span {
    selected(&Select::Children(key_of(path)))
}

fn txn_needs(Txn { compare, then, otherwise }: &Txn, needs: &mut Vec<Need>) {
    for Compare { span, target, .. } in compare {
        needs.push(match target {
            Target::Holds(_) => Need::See(span.clone()),
            Target::Value(_) => Need::Read(span.clone()),
            _ => Need::ReadWithinAcls(span.clone()),
        });
    }
    for op in then.iter().chain(otherwise) {
        match op {
            Op::Put(put) => put_needs(put, needs),
            // `spare_claims` checks later whether the deletion may also release claims.
            Op::Delete(Delete { span, prev, .. }) => {
                needs.push(Need::Write(span.clone()));
                needs.extend(prev.then(|| Need::Read(span.clone())));
            }
            Op::Range(range) => needs.push(Need::Read(selected(&range.select))),
            Op::End(end) => needs.push(Need::Write(Span::Key(end.key.clone()))),
            Op::Txn(inner) => txn_needs(inner, needs),
        }
    }
}

/// Returns the keys that a put may write. A sequential put appends a number that isn't known yet,
/// so its key is treated as a prefix.
pub(super) fn put_keys(Put { key, sequential, .. }: &Put) -> Span {
    if *sequential { Span::Prefix(key.clone()) } else { Span::Key(key.clone()) }
}

fn put_needs(put: &Put, needs: &mut Vec<Need>) {
    let (Put { key, prev, claim, .. }, keys) = (put, put_keys(put));
    needs.extend(prev.then(|| Need::Read(keys.clone())));
    needs.push(match claim {
        // With `PutClaim::Change`, a put can modify only the caller's own claims, so write
        // permission is enough.
        PutClaim::Refuse | PutClaim::Change => Need::Write(keys),
        PutClaim::Join => {
            let name = key.iter().rposition(|&byte| byte == b'/').map_or_else(|| key.clone(), |end| key.slice(..end));
            Need::Lock(Span::Key(name))
        }
    });
}

fn selected(select: &Select) -> Span {
    match select {
        Select::Span(span) => span.clone(),
        Select::Children(path) if path.is_empty() => everything(),
        Select::Children(path) => Span::Prefix([path, &b"/"[..]].concat().into()),
    }
}

/// Implements `Guarded` for a table of queries and their permissions.
macro_rules! questions {
    ($($question:ty: $this:pat => $needs:expr,)*) => {
        $(impl Guarded for $question {
            fn needs(&self) -> Vec<Need> {
                let $this = self;
                $needs
            }
        })*
    };
}

questions! {
    Range: range => vec![Need::Read(selected(&range.select))],
    WholeRange: whole => whole.0.needs(),
    Page: page => page.range.needs(),
    LargerThan: larger => vec![Need::Read(selected(&larger.select))],
    KeyHistory: history => vec![Need::Read(Span::Key(history.key.clone()))],
    Node<'_>: Node(path) => vec![Need::ReadWithinAcls(node_keys(path))],
    Children<'_>: Children(path) => vec![Need::ReadWithinAcls(keys_below(path))],
    EndOf: EndOf(key) => vec![Need::Read(Span::Key(key.clone()))],
    ReadTxn: ReadTxn(txn) => {
        let mut needs = Vec::new();
        txn_needs(txn, &mut needs);
        needs
    },
    Queue: queue => vec![Need::See(Span::Key(queue.name.clone()))],
    Queues: queues => vec![Need::See(Span::Prefix(queues.prefix.clone()))],
    Owner: owner => vec![Need::See(Span::Key(owner.name.clone()))],
    // The answers to these queries list the keys that are bound to the sessions.
    Session: _ => vec![Need::Read(everything())],
    Sessions: _ => vec![Need::Read(everything())],
    Access: _ => vec![Need::Admin],
}

impl Guarded for Stats {
    fn needs(&self) -> Vec<Need> {
        Vec::new()
    }

    fn is_public(&self) -> bool {
        true
    }
}

impl<A: Guarded, B: Guarded> Guarded for (A, B) {
    fn needs(&self) -> Vec<Need> {
        let mut needs = self.0.needs();
        needs.extend(self.1.needs());
        needs
    }
}

impl Guarded for Need {
    fn needs(&self) -> Vec<Need> {
        vec![self.clone()]
    }
}

impl Guarded for Vec<Need> {
    fn needs(&self) -> Vec<Need> {
        self.clone()
    }
}

pub(crate) fn everything() -> Span {
    Span::From(bytes::Bytes::new())
}
