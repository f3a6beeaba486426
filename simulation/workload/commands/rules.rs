//! Changes the access rules while writes are in flight.

use ringfence_client::Session;
use ringfence_core::{
    Command, Op, Put, RequestId, SessionId, Span,
    access::{AccessChange, Rights, Role, Rule, User},
};

use super::{DirectCaller, only, written};
use crate::{
    history::{Action, Terms},
    workload::worker::Worker,
};

/// The user whose permission to write is granted and revoked again and again.
pub(super) const WRITER: &str = "writer";
/// A user who may always write below `x/`.
pub(super) const INTRUDER: &str = "intruder";
/// A user with a password, who may always use the keys below `r/`.
pub(super) const BYSTANDER: &str = "bystander";
/// The simulation hashes no passwords, so this is also the user's record.
pub(super) const PASSWORD: &[u8] = b"password";
/// The anonymous user's role, which allows everything.
const EVERYBODY: &str = "everybody";
pub(super) const KEYS: usize = 3;

fn role(name: &str, rules: Vec<Rule>) -> AccessChange {
    AccessChange::PutRole(Role { name: name.to_owned(), rules })
}

fn user(name: &str, role: &str) -> AccessChange {
    AccessChange::PutUser(User { name: name.to_owned(), password: Vec::new().into(), roles: vec![role.to_owned()] })
}

fn writes_below(name: &str, prefix: &'static str, write: bool) -> AccessChange {
    let rights = Rights { read: true, write, ..Rights::default() };
    role(name, vec![Rule { span: Span::Prefix(prefix.into()), rights }])
}

pub(super) fn may_use_below(name: &str, prefix: &'static str, may: bool) -> AccessChange {
    let rights = Rights { read: may, write: may, ..Rights::default() };
    role(name, vec![Rule { span: Span::Prefix(prefix.into()), rights }])
}

/// Returns the changes that set up the rules. Each change is paired with whether the writer may
/// write afterwards, or with `None` if the change doesn't affect the writer's permission. A
/// restarted worker repeats these changes.
fn first() -> Vec<(AccessChange, Option<bool>)> {
    let all = Rights { read: true, write: true, lock: true, admin: true };
    let bystander = User { name: BYSTANDER.to_owned(), password: PASSWORD.into(), roles: vec![BYSTANDER.to_owned()] };
    vec![
        (writes_below(WRITER, "r/", true), Some(true)),
        (role(EVERYBODY, vec![Rule { span: Span::From(Vec::new().into()), rights: all }]), None),
        (user("", EVERYBODY), None),
        (user(WRITER, WRITER), None),
        (writes_below(INTRUDER, "x/", true), None),
        (user(INTRUDER, INTRUDER), None),
        (may_use_below(BYSTANDER, "r/", true), None),
        (AccessChange::PutUser(bystander), None),
        (AccessChange::Enforce(true), None),
    ]
}

pub(in crate::workload) async fn ruler(mut worker: Worker) {
    let mut first = first().into_iter().peekable();
    while !worker.stopped() {
        let (change, allows) = match first.peek() {
            Some(first) => first.clone(),
            None => {
                worker.common.enforced.stop();
                let allows = worker.chance(0.6);
                (writes_below(WRITER, "r/", allows), Some(allows))
            }
        };
        if worker.record(Action::ChangeRules { allows }, Command::ChangeAccess(change)).await.is_some() {
            first.next();
        }
        let pause = worker.time(20.0, if first.peek().is_some() { 300.0 } else { 3_000.0 });
        worker.stop().sleep(pause).await;
    }
}

/// A worker whose writes depend on the access rules. Some of its writes are numbered.
pub(in crate::workload) async fn ruled(mut worker: Worker) {
    let mut session: Option<(Session, u64)> = None;
    while !worker.stopped() {
        if session.as_ref().is_none_or(|(session, _)| !session.is_valid()) && worker.chance(0.1) {
            session = worker.open_session().await.map(|session| (session, 0));
        }
        let id = session.as_mut().filter(|(session, _)| session.is_valid()).map(|(session, last)| {
            *last += 1;
            RequestId { session: SessionId(session.id()), sequence: *last }
        });
        let (key, value) = (format!("r/{}", worker.below(KEYS)), worker.value());
        let command = only(Op::Put(Put::new(key.clone(), value.clone())));
        // A numbered write must come from the anonymous user, who owns the session and may do
        // everything.
        let (principal, action) = match id {
            Some(id) => ("", Action::Put { key, value, session: id.session.0 }),
            None => (WRITER, Action::PutOn { terms: Terms::Allowed, key, value }),
        };
        let caller = DirectCaller { principal, ..worker.new_direct_caller() };
        let call = worker.begin(action);
        call.end(written(caller.write(command, id).await));
        // Pause only rarely, so that some writes are in flight whenever the rules change.
        if worker.chance(0.3) {
            worker.pause().await;
        }
    }
    if let Some((session, _)) = session {
        worker.end_session(session).await;
    }
}
