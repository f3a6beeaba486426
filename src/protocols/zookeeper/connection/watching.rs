//! The requests that set, check and remove watches.

use std::collections::BTreeSet;

use ringfence_core::{
    Revision, State,
    tree::{Acl, Children, Node},
};
use ringfence_zookeeper_wire::{Request, SetWatches, code, event, watch_mode, watch_type};

use super::Connection;
use crate::{
    client::Notice,
    reads::PATH_BYTES_MAX,
    refusals::{Limit, Refused},
    watches::Kind,
};

impl Connection<'_> {
    /// Sets or removes the watches that a request asks for. The caller must keep log entries from
    /// being applied during the call. As in ZooKeeper, the parts of a `multiRead` set no watches,
    /// regardless of their flags.
    pub(super) fn change_watches(&self, request: &Request, state: &State, revision: Revision) -> Result<(), Refused> {
        let error = |path: &str| self.view(state).readable(path).err();
        match request {
            // `exists` is the only read whose path ZooKeeper validates.
            Request::Exists { path, .. } if path.contains('\0') => Err(code::BAD_ARGUMENTS.into()),
            Request::Exists { path, watch: true } if matches!(error(path), None | Some(code::NO_NODE)) => {
                self.watch(Kind::Data, path)
            }
            Request::GetData { path, watch: true } if error(path).is_none() => self.watch(Kind::Data, path),
            Request::GetChildren { path, watch: true } | Request::GetChildren2 { path, watch: true }
                if error(path).is_none() =>
            {
                self.watch(Kind::Children, path)
            }
            Request::AddWatch { path, mode: watch_mode::PERSISTENT } => self.watch(Kind::Persistent, path),
            Request::AddWatch { path, mode: watch_mode::RECURSIVE } => self.watch(Kind::Recursive, path),
            Request::AddWatch { .. } => Err(code::BAD_ARGUMENTS.into()),
            Request::SetWatches(watches) => self.restore(watches, state, revision),
            Request::CheckWatches { path, kind } | Request::RemoveWatches { path, kind } => {
                let (kinds, path, connection) = (kinds_of(*kind)?, path.as_bytes(), self.client.connection);
                let mut table = self.frontend.watches.0.lock();
                if !kinds.iter().any(|kind| table.has(connection, *kind, path)) {
                    return Err(code::NO_WATCHER.into());
                }
                if matches!(request, Request::RemoveWatches { .. }) {
                    kinds.iter().for_each(|kind| table.remove(connection, *kind, path));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn watch(&self, kind: Kind, path: &str) -> Result<(), Refused> {
        if path.len() > PATH_BYTES_MAX {
            return Err(Limit::PathBytes(PATH_BYTES_MAX).into());
        }
        self.frontend.watches.0.lock().add(self.client.connection, kind, path.as_bytes(), &self.service)
    }

    /// Handles `setWatches` after a reconnect: fires the watches whose events the client has
    /// missed, and sets the remaining watches again. Skips watches that the client's roles forbid.
    fn restore(&self, watches: &SetWatches, state: &State, revision: Revision) -> Result<(), Refused> {
        let has_role = |path: &&String| self.service.is_allowed(&Node(path.as_bytes()));
        // If the ACL hides a node, its watch is restored without firing. Firing would reveal the
        // node's zxids.
        let stat = |path: &str| self.view(state).readable(path).map(|node| node.stat);
        let is_missed = |revision: Revision| revision.cast_signed() > watches.zxid;
        #[cfg(madsim)]
        let is_missed = |revision| is_missed(revision) && !ringfence_probes::plant!(ZkMissedChangeIgnored);
        let fire = |kind, path: &str| {
            self.client.notify(Notice { revision, kind, path: path.as_bytes().into(), acl: Acl::default() });
        };
        // A deletion is one event, even if the client watched both data and children.
        let mut gone = BTreeSet::new();
        for path in watches.data.iter().filter(has_role) {
            match stat(path) {
                Err(code::NO_NODE) if gone.insert(path) => fire(event::DELETED, path),
                Err(code::NO_NODE) => {}
                Ok(stat) if is_missed(stat.mod_revision) => fire(event::DATA, path),
                _ => self.watch(Kind::Data, path)?,
            }
        }
        for path in watches.exist.iter().filter(has_role) {
            match stat(path) {
                Ok(_) => fire(event::CREATED, path),
                Err(_) => self.watch(Kind::Data, path)?,
            }
        }
        for path in watches.child.iter().filter(|path| self.service.is_allowed(&Children(path.as_bytes()))) {
            match stat(path) {
                Err(code::NO_NODE) if gone.insert(path) => fire(event::DELETED, path),
                Err(code::NO_NODE) => {}
                Ok(stat) if is_missed(stat.children_revision) => fire(event::CHILDREN, path),
                _ => self.watch(Kind::Children, path)?,
            }
        }
        watches.persistent.iter().filter(has_role).try_for_each(|path| self.watch(Kind::Persistent, path))?;
        watches.recursive.iter().filter(has_role).try_for_each(|path| self.watch(Kind::Recursive, path))
    }
}

fn kinds_of(watch_type: i32) -> Result<&'static [Kind], i32> {
    match watch_type {
        watch_type::CHILDREN => Ok(&[Kind::Children]),
        watch_type::DATA => Ok(&[Kind::Data]),
        watch_type::ANY => Ok(&Kind::ALL),
        watch_type::PERSISTENT => Ok(&[Kind::Persistent]),
        watch_type::RECURSIVE => Ok(&[Kind::Recursive]),
        _ => Err(code::BAD_ARGUMENTS),
    }
}
