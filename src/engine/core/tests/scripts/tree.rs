//! Parses and prints the tree's commands and nodes.

use ringfence_core::tree::{
    Acl, AclEntry, Action, Children, Failure, Identity, Imported, Lifetime, Node, NodeView, Stat, Tree, TreeOp,
    TreeReply,
};
use ringfence_core::{Refusal, SessionId, State};

use crate::words::{Parsed, Words, bytes, flags, key_number, word};

pub fn parse(args: &mut Words<'_>) -> Parsed<Tree> {
    let session = key_number(args, "session")?.map(SessionId);
    let ids = args.take_key("as").into_iter().map(identity).collect();
    Ok(Tree { session, ids, ops: std::iter::from_fn(|| args.next_pos()).map(op).collect::<Parsed<_>>()? })
}

fn op(text: &str) -> Parsed<TreeOp> {
    let args = &mut Words::from(text);
    let (name, path) = (word(args)?, bytes(word(args)?));
    let data = Some(args.take_key("data").unwrap_or_default()).filter(|data| *data != "null").map(bytes);
    let version = args.take_key("version").map(str::parse).transpose()?;
    let acl = args.take_key("acl").map_or(Ok(Acl::default()), acl)?;
    let [sequential, ephemeral, container] = flags(args, ["sequential", "ephemeral", "container"])?;
    let lifetime = match key_number(args, "ttl")? {
        Some(ttl_ms) => Lifetime::TtlMs(ttl_ms),
        None if ephemeral => Lifetime::Ephemeral,
        None if container => key_number(args, "after")?.map_or(Lifetime::Container, Lifetime::ContainerMs),
        None => Lifetime::Persistent,
    };
    let action = match name {
        "found" => Action::Found,
        "create" => Action::Create { data, acl, lifetime, sequential },
        "delete" => Action::Delete { version },
        "set" => Action::SetData { data, version },
        "set-acl" => Action::SetAcl { acl, version },
        "check" => Action::Check { version },
        "import" => {
            let (version, creates) = (version.unwrap_or(0), key_number(args, "creates")?.unwrap_or(0));
            let (acl_version, created_wall_ms, modified_wall_ms) = (3, 11, 22);
            Action::Import(Box::new(Imported {
                data,
                acl,
                lifetime,
                version,
                acl_version,
                creates,
                created_wall_ms,
                modified_wall_ms,
            }))
        }
        other => return Err(format!("unknown action {other}").into()),
    };
    args.reject_rest()?;
    Ok(TreeOp { path, action })
}

fn acl(text: &str) -> Parsed<Acl> {
    let entry = |text: &str| -> Parsed<AclEntry> {
        let (permissions, name) = text.split_once(':').ok_or("an entry is <permissions>:<identity>")?;
        Ok(AclEntry { permissions: permissions.parse()?, identity: identity(name) })
    };
    Ok(text.split(',').map(entry).collect::<Parsed<Vec<_>>>()?.into())
}

fn identity(text: &str) -> Identity {
    let (address, bits) = text.split_once('/').unwrap_or((text, ""));
    match address.parse() {
        Ok(address) => Identity::Network(address, bits.parse().ok()),
        Err(_) if text == "anyone" => Identity::Anyone,
        Err(_) if text == "superuser" => Identity::Superuser,
        Err(_) => Identity::Named(text.to_owned()),
    }
}

pub fn reply(TreeReply { revision, results }: &TreeReply) -> String {
    match results {
        Ok(results) => {
            let created = results.iter().filter(|done| !done.path.is_empty());
            created.fold(format!("done in revision {revision}"), |line, done| {
                format!("{line}, {}", done.path.escape_ascii())
            })
        }
        Err(Failure { op, error }) => format!("operation {op} failed at revision {revision}: {error}"),
    }
}

pub fn node(state: &State, path: &[u8]) -> Result<String, Refusal> {
    let Some(NodeView { data, stat, .. }) = state.read(&Node(path))? else { return Ok("no node".to_owned()) };
    let Stat { create_revision, mod_revision, children_revision, version, acl_version, creates, .. } = stat;
    let data = data.map_or("null".to_owned(), |data| format!("\"{}\"", data.escape_ascii()));
    let names: Vec<_> = state.read(&Children(path))?.iter().map(|name| name.escape_ascii().to_string()).collect();
    Ok(format!(
        "{data}, version {version}, ACL version {acl_version}, created in {create_revision} at {}, set in {mod_revision} at {}\n  \
         {} children of {creates} since revision {children_revision}: {names:?}",
        stat.created_wall_ms, stat.modified_wall_ms, stat.children
    ))
}
