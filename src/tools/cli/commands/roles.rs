//! `ringfence role list`, `show` and `quota`.

use std::collections::BTreeMap;

use ringfence_client::{AccessState, Keys, Quota, Role, User};

use super::rules::{allowed, verbs};
use super::user_list::shown_name;
use crate::args::access::QuotaArgs;
use crate::context::{Context, Done};
use crate::output::failure::Failure;
use crate::output::{Object, Table, escape, exit, size};

/// A role with its quotas and users.
struct Described<'a> {
    role: &'a Role,
    quotas: BTreeMap<Quota, u64>,
    users: Vec<&'a User>,
    unbound: Vec<Unbound<'a>>,
}

/// A user whom one of a role's quotas doesn't bind, because another role sets a larger one.
struct Unbound<'a> {
    user: &'a str,
    quota: Quota,
    role: &'a str,
    limit: u64,
}

pub async fn list(context: &Context) -> Done {
    let access = context.client.access().show().await?;
    let roles: Vec<_> = access.roles.iter().map(|role| Described::new(&access, role)).collect();
    let mut header = vec!["ROLE", "ALLOWS"];
    header.extend((!access.quotas.is_empty()).then_some("QUOTAS"));
    let row = |one: &Described<'_>| vec![escape(one.role.name.as_bytes()), allowed(one.role), one.quotas_text()];
    context.output.rows(&roles, Described::object, &Table { header: &header, row }, "there are no roles")?;
    Ok(exit::DONE)
}

pub async fn show(context: &Context, name: &str) -> Done {
    let access = context.client.access().show().await?;
    print(context, &access, name)
}

pub async fn set_quotas(context: &Context, args: QuotaArgs) -> Done {
    let QuotaArgs { name, requests, watches, sessions, keys, bytes } = args;
    let all = [
        (Quota::Requests, requests),
        (Quota::Watches, watches),
        (Quota::Sessions, sessions),
        (Quota::Keys, keys),
        (Quota::Bytes, bytes),
    ];
    let changes: Vec<_> = all.into_iter().filter_map(|(quota, limit)| Some((quota, limit?.0))).collect();
    context.client.access().set_quotas(&name, &changes).await?;
    let access = context.client.access().show().await?;
    if !access.enforced {
        context.output.warn("roles are not enforced, so these quotas bind nobody until `ringfence access on`");
    }
    print(context, &access, &name)
}

fn print(context: &Context, access: &AccessState, name: &str) -> Done {
    let Some(role) = access.roles.iter().find(|role| role.name == name) else {
        let message = format!("there is no role {}", escape(name.as_bytes()));
        return Err(Failure::new(exit::REFUSED, "ROLE_UNKNOWN", message).next("see `ringfence role list`"));
    };
    let described = Described::new(access, role);
    context.finish(|| described.object(), || described.text())
}

impl<'a> Described<'a> {
    fn new(access: &'a AccessState, role: &'a Role) -> Self {
        let quotas = access.quotas.get(&role.name).cloned().unwrap_or_default();
        let users: Vec<_> = access.users.iter().filter(|user| user.roles.contains(&role.name)).collect();
        let larger = |user: &'a User, quota: Quota, own: u64| {
            let set = user.roles.iter().filter_map(|role| Some((*access.quotas.get(role)?.get(&quota)?, role)));
            let (limit, role) = set.max().filter(|(limit, _)| *limit > own)?;
            Some(Unbound { user: &user.name, quota, role, limit })
        };
        let of_user = |user: &&'a User| {
            let user = *user;
            quotas.iter().filter_map(move |(quota, own)| larger(user, *quota, *own))
        };
        let unbound = users.iter().flat_map(of_user).collect();
        Self { role, quotas, users, unbound }
    }

    fn object(&self) -> Object {
        let rules = self.role.rules.iter().map(|rule| {
            let object = Object::new().field("rights", verbs(rule.rights));
            match &rule.keys {
                Keys::One(key) => object.bytes("key", key),
                Keys::Prefix(prefix) => object.bytes("prefix", prefix),
                Keys::Range(from, to) => object.bytes("from", from).bytes("to", to),
            }
        });
        let quotas = Quota::ALL.iter().map(|quota| (quota.name(), self.quotas.get(quota).copied()));
        let unbound = self.unbound.iter().map(|Unbound { user, quota, role, limit }| {
            Object::new().field("user", *user).field("quota", quota.name()).field("role", *role).field("limit", *limit)
        });
        Object::new()
            .field("role", self.role.name.as_str())
            .list("rules", rules)
            .field("quotas", quotas.collect::<serde_json::Value>())
            .field("users", self.users.iter().map(|user| user.name.as_str()).collect::<Vec<_>>())
            .list("unbound", unbound)
    }

    fn quotas_text(&self) -> String {
        self.quotas.iter().map(|(quota, limit)| amount(*quota, *limit)).collect::<Vec<_>>().join(", ")
    }

    fn text(&self) -> String {
        let users = self.users.iter().map(|user| shown_name(&user.name)).collect::<Vec<_>>().join(", ");
        let parts = [
            ("role", escape(self.role.name.as_bytes())),
            ("allows", allowed(self.role)),
            ("quotas", self.quotas_text()),
            ("users", users),
        ];
        let unbound = self.unbound.iter().map(|Unbound { user, quota, role, limit }| {
            let role = escape(role.as_bytes());
            ("unbound", format!("{} may have {} by the role {role}", shown_name(user), amount(*quota, *limit)))
        });
        let line = |(label, text): (&str, String)| format!("{label:<9}{}", if text.is_empty() { "-" } else { &text });
        parts.into_iter().chain(unbound).map(line).collect::<Vec<_>>().join("\n")
    }
}

fn amount(quota: Quota, limit: u64) -> String {
    match quota {
        Quota::Requests => format!("{limit} requests a second"),
        Quota::Bytes => size(limit),
        _ => format!("{limit} {}", quota.name()),
    }
}
