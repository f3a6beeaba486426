//! Works out what a restore would change.

use std::collections::BTreeSet;

use bytes::Bytes;
use ringfence_client::Client;
use ringfence_proto::v1::{KeyDiffRequest, KeyDifference};

use super::backup::{self, Saved};
use crate::args::kv::RestoreArgs;
use crate::commands::kv::common::on_any_member;
use crate::context::Context;
use crate::output::failure::Failure;

#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    Put,
    Delete,
    /// No restore touches this kind of key.
    Leave(String),
    /// The wanted version is missing.
    Unknown,
    /// A node of ZooKeeper's differs. The record lacks its ACL and its counters.
    Node,
}

impl Action {
    pub fn writes(&self) -> bool {
        matches!(self, Self::Put | Self::Delete)
    }

    pub fn name(&self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Delete => "delete",
            Self::Leave(_) => "leave",
            Self::Unknown | Self::Node => "fail",
        }
    }
}

pub struct Step {
    pub action: Action,
    pub key: Bytes,
    /// The key's revision when the plan was made; 0 if it didn't exist.
    pub mod_revision: u64,
    pub now: Option<Bytes>,
    pub restored: Option<Bytes>,
}

#[derive(Default)]
pub struct Plan {
    /// In key order.
    pub steps: Vec<Step>,
    /// Ranges in which further keys may have existed.
    pub lost: BTreeSet<(Bytes, Bytes)>,
    /// If not 0, changes before this time are missing.
    pub complete_since_wall_ms: u64,
    pub silent_members: BTreeSet<u64>,
}

impl Plan {
    pub async fn make(context: &Context, prefix: &[u8], args: &RestoreArgs) -> Result<Self, Failure> {
        let saved = args.backup.as_deref().map(|file| backup::read(context, file, prefix)).transpose()?;
        let mut request = KeyDiffRequest {
            prefix: Bytes::copy_from_slice(prefix),
            revision: args.revision.unwrap_or(0),
            wall_ms: args.time.map_or(0, |wall_ms| wall_ms.max(1)),
            from_key: Bytes::new(),
        };
        let ask = async |client: &Client| client.kv().diff_as_sent(request.clone()).await;
        let (client, mut page) = on_any_member(context, ask).await?;
        let has_tree = page.has_tree;
        let mut plan = Self::default();
        let mut keys = Vec::new();
        loop {
            keys.extend(page.keys);
            plan.lost.extend(page.lost.into_iter().map(|lost| (lost.first, lost.last)));
            plan.complete_since_wall_ms = plan.complete_since_wall_ms.max(page.complete_since_wall_ms);
            plan.silent_members.extend(page.silent_members);
            if page.next_key.is_empty() {
                break;
            }
            request.from_key = page.next_key;
            page = client.kv().diff_as_sent(request.clone()).await?;
        }
        if let Some(saved) = saved {
            keys = differences(keys, saved);
        }
        plan.steps = keys.into_iter().map(|key| Step::of(key, has_tree)).collect();
        Ok(plan)
    }
}

/// Compares all current keys with those of a backup.
fn differences(mut keys: Vec<KeyDifference>, mut saved: backup::Keys) -> Vec<KeyDifference> {
    let add = |key: &mut KeyDifference, saved| match saved {
        _ if !key.kind.is_empty() => {}
        Saved::Value(value) => key.earlier_value = Some(value),
        Saved::Kind(kind) => key.kind = kind.to_owned(),
    };
    for key in &mut keys {
        if let Some(saved) = saved.remove(&key.key) {
            add(key, saved);
        }
    }
    keys.retain(|key| key.earlier_value.as_ref() != Some(&key.value));
    for (key, saved) in saved {
        let mut absent = KeyDifference { key, ..KeyDifference::default() };
        add(&mut absent, saved);
        keys.push(absent);
    }
    keys.sort_by(|one, other| one.key.cmp(&other.key));
    keys
}

impl Step {
    fn of(
        KeyDifference { key, mod_revision, value, earlier_value, unknown, kind }: KeyDifference,
        has_tree: bool,
    ) -> Self {
        let is_node = has_tree && (key == "zk" || key.starts_with(b"zk/"));
        let now = (mod_revision > 0 && kind.is_empty() && !is_node).then_some(value);
        let action = match &earlier_value {
            _ if !kind.is_empty() => Action::Leave(kind),
            _ if is_node => Action::Node,
            _ if unknown => Action::Unknown,
            Some(_) => Action::Put,
            None => Action::Delete,
        };
        Self { action, key, mod_revision, now, restored: earlier_value }
    }
}
