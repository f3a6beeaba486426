//! `ringfence user list`.

use ringfence_client::User;

use crate::args::access::ANONYMOUS;
use crate::context::{Context, Done};
use crate::output::{Object, Table, escape, exit, wall_time};

/// A user, and the time from which all uses of its old password are known.
type Row = (User, Option<u64>);

pub async fn run(context: &Context) -> Done {
    let access = context.client.access().show().await?;
    let rows: Vec<Row> = access.users.into_iter().map(|user| (user, access.uses_since_wall_ms)).collect();
    let mut header = vec!["USER", "PASSWORD", "ROLES"];
    header.extend(rows.iter().any(|(user, _)| user.has_old_password).then_some("OLD PASSWORD"));
    context.output.rows(&rows, object, &Table { header: &header, row }, "there are no users")?;
    Ok(exit::DONE)
}

/// Writes a user's name as the command line reads it.
pub(super) fn shown_name(name: &str) -> String {
    if name.is_empty() { ANONYMOUS.to_owned() } else { escape(name.as_bytes()) }
}

fn object((user, since_wall_ms): &Row) -> Object {
    Object::new()
        .field("user", user.name.as_str())
        .field("has_password", user.has_password)
        .field("has_old_password", user.has_old_password)
        .field("old_password_used_wall_ms", user.old_password_used_wall_ms)
        .field("uses_since_wall_ms", since_wall_ms.filter(|_| user.has_old_password))
        .field("roles", user.roles.clone())
}

fn row((user, since_wall_ms): &Row) -> Vec<String> {
    let password = match user {
        User { has_old_password: true, .. } => "two",
        User { has_password: true, .. } => "yes",
        _ => "no",
    };
    let last_use = match (user.old_password_used_wall_ms, *since_wall_ms) {
        _ if !user.has_old_password => String::new(),
        (Some(used), Some(since)) if used >= since => format!("last used {}", wall_time(used)),
        (Some(used), Some(since)) => format!("used {}, and not since {}", wall_time(used), wall_time(since)),
        (None, Some(since)) => format!("not used since {}", wall_time(since)),
        (Some(used), None) => format!("used {} or later; not all members answered", wall_time(used)),
        (None, None) => "use unknown; not all members answered".to_owned(),
    };
    vec![shown_name(&user.name), password.to_owned(), escape(user.roles.join(", ").as_bytes()), last_use]
}
