//! The arguments of `ringfence zookeeper`, with which an admin manages ZooKeeper nodes.

use clap::{Args, Subcommand};
use ringfence_client::NodeAclEntry;

/// The permission letters of zkCli, in the order of their bits.
const PERMISSIONS: &str = "rwcda";

/// The subcommands of `zookeeper`.
#[derive(Debug, Subcommand)]
pub enum ZookeeperCommand {
    /// Replace a node's ACL, regardless of its current ACL. Needs an admin while roles are
    /// enforced.
    #[command(after_help = "\
Examples:
  ringfence zookeeper set-acl /app world:anyone:cdrwa
  ringfence zookeeper set-acl /kafka sasl:kafka:cdrwa world:anyone:r --recursive
  ringfence zookeeper set-acl /app x509:CN=app,O=prod:cdrwa")]
    SetAcl(SetAclArgs),
}

/// The arguments of `set-acl`.
#[derive(Debug, Args)]
pub struct SetAclArgs {
    /// The node's path, such as /app.
    #[arg(value_parser = path)]
    pub path: String,
    /// Entries as in zkCli: SCHEME:ID:PERMISSIONS, with c(reate), d(elete), r(ead), w(rite) and
    /// a(dmin).
    #[arg(required = true, value_name = "ENTRY", value_parser = entries)]
    pub acl: Vec<Entries>,
    /// Also replace the ACLs of all nodes below the path.
    #[arg(long, short = 'R')]
    pub recursive: bool,
}

/// The ACL entries in one argument.
#[derive(Clone, Debug, PartialEq)]
pub struct Entries(pub Vec<NodeAclEntry>);

fn path(text: &str) -> Result<String, String> {
    if !text.starts_with('/') {
        return Err("a node's path begins with /; the key zk/app is the node /app".to_owned());
    }
    Ok(Some(text.trim_end_matches('/')).filter(|path| !path.is_empty()).unwrap_or("/").to_owned())
}

/// Parses a list of ACL entries. zkCli separates entries with commas, but a certificate's subject
/// can contain commas too.
fn entries(text: &str) -> Result<Entries, String> {
    let (mut entries, mut start) = (Vec::new(), 0);
    for (comma, _) in text.match_indices(',') {
        if let Ok(entry) = entry(&text[start..comma]) {
            entries.push(entry);
            start = comma + 1;
        }
    }
    entries.push(entry(&text[start..])?);
    Ok(Entries(entries))
}

fn entry(text: &str) -> Result<NodeAclEntry, String> {
    let wrong = |why: &str| format!("{why}; write for example world:anyone:r or sasl:kafka:cdrwa");
    let parts = text.trim().split_once(':').and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)));
    let (scheme, (id, letters)) = parts.ok_or_else(|| wrong("an entry has a scheme, an id and permissions"))?;
    let bits = letters.chars().try_fold(0, |bits, letter| Some(bits | 1_u32 << PERMISSIONS.find(letter)?));
    let permissions = bits.ok_or_else(|| wrong("permissions are the letters c, d, r, w and a"))?;
    // Refuse an entry that no client can ever match, because such an entry would lock everybody out
    // of the node.
    let is_valid = match scheme {
        "world" => id == "anyone",
        "digest" => id.split_once(':').is_some_and(|(_, hash)| hash.len() == 28 && hash.ends_with('=')),
        "x509" => id.contains('='),
        "sasl" | "ip" => !id.is_empty() && !id.contains(','),
        _ => return Err(wrong("the schemes are world, digest, sasl, x509 and ip")),
    };
    if !is_valid {
        return Err(wrong(
            "the ids are world:anyone, digest:USER:BASE64_OF_SHA1, sasl:USER, x509:SUBJECT and ip:NETWORK",
        ));
    }
    Ok(NodeAclEntry { permissions, scheme: scheme.to_owned(), id: id.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_read_as_zkcli_writes_them() {
        let shown = |entry: &NodeAclEntry| format!("{} {} {}", entry.scheme, entry.id, entry.permissions);
        let Entries(read) = entries("x509:CN=a,O=b:cdrwa, ip:fd00::/8:r,world:anyone:").unwrap();
        assert_eq!(Vec::from_iter(read.iter().map(shown)), ["x509 CN=a,O=b 31", "ip fd00::/8 1", "world anyone 0"]);
        for wrong in ["world:anyone", "world:all:r", "digest:bob:password:r", "auth::r", "sasl:a:rx,sasl:b:r"] {
            assert!(entries(wrong).is_err(), "{wrong}");
        }
    }
}
