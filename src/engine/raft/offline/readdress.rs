//! Changes the members' addresses in a stopped member's data directory.
//!
//! Members that have all moved can't reach each other to commit new addresses. But Raft decides by
//! ids alone, and the state's hash covers no address. So each member can rewrite the addresses in
//! its own log and snapshots. Each record and file is replaced atomically: after a crash the
//! directory is whole, and a second run does the rest.

use std::{io, path::Path, sync::Arc};

use ringfence_consensus::Member;
use ringfence_proto::storage as pb;

use crate::{
    NodeSettings, StartError,
    admin::members_in,
    codec,
    errors::start_error,
    storage::{
        backends::{
            LogEngine, Mark, Write,
            candidate::Candidate,
            disk::{ATOMIC_RECORD_BYTES, DiskEngine},
            layout,
        },
        disk::{self, directory, examination::expect_own, verdict},
        held::Held,
        log_store::{
            record,
            scan::{self, Scan},
        },
        paths::Paths,
        snapshots::{
            SUFFIX,
            files::{Files, RealFiles},
            format,
        },
    },
    types::{Membership, Payload, StoredMembership},
};

/// The snapshot that is being rewritten. A start removes it.
const UNFINISHED: &str = "readdress.tmp";

/// Gives the `listed` members their addresses in the directory of the member with these settings.
/// Returns all members that the directory knows. This call blocks.
pub fn readdress(path: &Path, settings: &NodeSettings, listed: &[Member]) -> Result<Vec<Member>, StartError> {
    let (paths, at) = (Paths::new(path), |error| start_error(path, error));
    if !layout::current(&paths).and_then(|log| layout::exists(&log.db())).map_err(at)? {
        return Err(at(io::Error::other("it holds no member's data")));
    }
    let _lock = disk::lock(path)?;
    let held = Held::open(path)?;
    let candidate = verdict::expect_files(&paths).and_then(|()| Candidate::open(&held)).map_err(at)?;
    if let Some(identity) = scan::mark::<pb::Identity>(candidate.log(), Mark::Identity).map_err(at)? {
        expect_own(&identity, settings, path)?;
    }
    Scan::of(candidate.log()).map_err(at)?;
    let engine = candidate.accept().map_err(at)?;
    directory::give_all_to_owner(path).map_err(at)?;
    let mut all = in_log(&engine, listed).map_err(at)?;
    all.extend(in_snapshots(&held, settings.cluster, listed).map_err(at)?);
    let newest = all.into_iter().max_by_key(|stored| *stored.log_id()).unwrap_or_default();
    Ok(members_in(&newest))
}

fn changed(membership: &Membership, listed: &[Member]) -> io::Result<Membership> {
    let mut message = codec::membership_to(membership);
    for member in &mut message.members {
        if let Some(new) = listed.iter().find(|new| new.id == member.id) {
            (member.client_address, member.peer_address) = (new.client_address.clone(), new.peer_address.clone());
        }
    }
    Ok(codec::membership_from(message)?)
}

/// Rewrites the log's memberships, and returns them.
fn in_log(engine: &DiskEngine, listed: &[Member]) -> io::Result<Vec<StoredMembership>> {
    let (mut entries, mut writes, mut all) = (Vec::new(), Vec::new(), Vec::new());
    Scan::visiting(engine, |entry| {
        if let Payload::Membership(membership) = &entry.payload {
            entries.push((membership.clone(), entry));
        }
    })?;
    for (old, mut entry) in entries {
        let (new, old_bytes) = (changed(&old, listed)?, record::seal_entry(&entry).len());
        entry.payload = Payload::Membership(new.clone());
        let record = record::seal_entry(&entry);
        if old_bytes.max(record.len()) > ATOMIC_RECORD_BYTES {
            return Err(io::Error::other(format!("the members' addresses exceed {ATOMIC_RECORD_BYTES} bytes")));
        }
        writes.push(Write::Append { index: entry.log_id.index, record });
        all.push(StoredMembership::new(Some(entry.log_id), new));
    }
    engine.remove_tail()?;
    engine.write(&writes)?;
    engine.sync()?;
    Ok(all)
}

/// Rewrites the snapshots' memberships, and returns them.
fn in_snapshots(held: &Arc<Held>, cluster: u64, listed: &[Member]) -> io::Result<Vec<StoredMembership>> {
    let (files, mut all) = (RealFiles::open(held)?, Vec::new());
    for name in files.list()?.iter().filter(|name| name.ends_with(SUFFIX)) {
        // The server skips a damaged snapshot too.
        let (mut input, _) = files.open(name)?;
        let Ok((mut meta, state)) = files.reload(name).and_then(|()| format::read(&mut *input, cluster)) else {
            continue;
        };
        let new = changed(meta.last_membership.membership(), listed)?;
        if new != *meta.last_membership.membership() {
            meta.last_membership = StoredMembership::new(*meta.last_membership.log_id(), new);
            let mut out = files.create(UNFINISHED)?;
            format::write(&mut out, cluster, &meta, &state)?;
            out.sync()?;
            files.rename(UNFINISHED, name)?;
        }
        all.push(meta.last_membership);
    }
    Ok(all)
}
