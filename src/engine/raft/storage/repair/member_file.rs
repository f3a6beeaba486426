//! The file `.member`, which says whose data a directory holds even if the log is damaged.
//!
//! The log's identity decides, and this file only repeats it. Without the file, a member doesn't
//! repair itself. So a file that can't be brought up to date is removed.

use std::{io, sync::Arc};

use parking_lot::Mutex;
use prost::Message as _;
use ringfence_proto::storage::{self as pb, repair::Step};

use super::home::Home;
use crate::{
    codec,
    storage::{
        backends::{Flaw, checking::finding},
        displaced::Displaced,
        log_store::record::{seal, unseal},
    },
    types::StoredMembership,
};

const MAGIC: &[u8] = b"ringfence member 1\n";

/// Reads a directory's member file.
///
/// # Errors
/// A [`Flaw`], or an I/O error from the disk.
pub fn read(home: &dyn Home) -> io::Result<Option<pb::MemberFile>> {
    let Some(bytes) = home.read_member_file()? else { return Ok(None) };
    decode(&bytes).map(Some).ok_or_else(|| Flaw::new(&home.paths().member(), "it is damaged").into())
}

/// Returns `None` if the file is damaged.
pub fn decode(bytes: &[u8]) -> Option<pb::MemberFile> {
    pb::MemberFile::decode(unseal(MAGIC, bytes.strip_prefix(MAGIC)?)?).ok()
}

pub fn step(file: &pb::MemberFile) -> Step {
    file.repair.as_ref().map_or(Step::Done, pb::Repair::step)
}

/// Keeps the member file up to date. Its calls block.
pub struct MemberFile {
    home: Arc<dyn Home>,
    state: Mutex<State>,
}

struct State {
    wanted: pb::MemberFile,
    /// Whether the disk should have `wanted`.
    is_written: bool,
}

impl MemberFile {
    /// `stored` is the result of [`read`].
    pub fn new(home: Arc<dyn Home>, stored: &io::Result<Option<pb::MemberFile>>) -> Self {
        let wanted = stored.as_ref().ok().cloned().flatten().unwrap_or_default();
        Self { home, state: Mutex::new(State { wanted, is_written: stored.is_ok() }) }
    }

    /// Follows the identity of a directory that a start has accepted.
    pub fn accept(&self, identity: &pb::Identity) {
        self.change_or_remove(|file| {
            // An operator may have deleted all visible files, and left this one.
            if file.instance != identity.instance {
                *file = pb::MemberFile::default();
            }
            file.repair.take_if(|repair| repair.step() == Step::Refused);
            follow(file, identity);
        });
    }

    /// Call this before the log stores the identity, so that the file never lacks a quarantine.
    pub fn note_identity(&self, identity: &pb::Identity) {
        self.change_or_remove(|file| follow(file, identity));
    }

    /// Notes an applied configuration, unless the file has a newer one.
    pub fn note_voters(&self, applied: &StoredMembership) {
        self.change_or_remove(|file| {
            if *applied.log_id() >= file.voters_since.as_ref().map(codec::log_id_from) {
                file.voters = applied.voter_ids().collect();
                file.voters_since = applied.log_id().as_ref().map(codec::log_id_to);
            }
        });
    }

    /// Records a step of a repair.
    pub fn note_repair(&self, repair: pb::Repair) -> io::Result<()> {
        let mut state = self.state.lock();
        state.wanted.repair = Some(repair);
        self.write(&mut state)
    }

    /// Returns the file for an empty directory that stands in for this member's. A start there goes
    /// on as after a repair's move: it founds no cluster, and enters no other.
    pub fn of_empty_directory(&self) -> Option<Vec<u8>> {
        let repair = Some(pb::Repair { step: Step::Moved.into(), ..pb::Repair::default() });
        encode(&pb::MemberFile { repair, quarantined: false, ..self.state.lock().wanted.clone() })
    }

    /// Checks that the disk has no sound file of another member. That shows that an operator has
    /// copied a directory over this one, even if this member has since written into the copy's log.
    pub fn expect_own(&self) -> Result<(), Displaced> {
        let owner = |file: &pb::MemberFile| (file.cluster, file.instance, file.node);
        let state = self.state.lock();
        match read(&*self.home).ok().flatten().zip(contents(&state.wanted)) {
            Some((found, own)) if owner(&found) != owner(own) => {
                Err(Displaced { path: self.home.paths().member(), what: "another member's file has appeared there" })
            }
            _ => Ok(()),
        }
    }

    /// Reads the file from the disk, and writes it anew if it is wrong. Returns what was wrong.
    pub fn mend(&self) -> io::Result<Option<Flaw>> {
        self.expect_own()?;
        let (mut state, path) = (self.state.lock(), self.home.paths().member());
        if !state.is_written {
            return self.write(&mut state).map(|()| None);
        }
        let check = || match read(&*self.home)?.as_ref() == contents(&state.wanted) {
            true => Ok(()),
            false => Err(Flaw::new(&path, "it was deleted or replaced").into()),
        };
        let Some(flaw) = finding(&path, check)? else { return Ok(None) };
        self.write(&mut state).map(|()| Some(flaw))
    }

    fn change_or_remove(&self, change: impl FnOnce(&mut pb::MemberFile)) {
        let mut state = self.state.lock();
        let before = state.wanted.clone();
        change(&mut state.wanted);
        if state.is_written && contents(&state.wanted) == contents(&before) {
            return;
        }
        if let Err(error) = self.write(&mut state) {
            let file = self.home.paths().member();
            tracing::warn!(%error, file = %file.display(), "a file can't be written, so this member can't repair itself");
            // An unfinished repair still needs the file.
            if step(&before) == Step::Done {
                let _ = self.home.write_member_file(None);
            }
        }
    }

    fn write(&self, state: &mut State) -> io::Result<()> {
        let written = self.home.write_member_file(encode(&state.wanted).as_deref());
        state.is_written = written.is_ok();
        written
    }
}

fn encode(wanted: &pb::MemberFile) -> Option<Vec<u8>> {
    contents(wanted).map(|file| [MAGIC, &seal(MAGIC, &file.encode_to_vec())].concat())
}

/// A member that doesn't know its cluster's instance can't repair itself, and has no file.
fn contents(wanted: &pb::MemberFile) -> Option<&pb::MemberFile> {
    Some(wanted).filter(|file| file.instance != 0)
}

fn follow(file: &mut pb::MemberFile, identity: &pb::Identity) {
    file.format = identity.format;
    file.cluster = identity.cluster;
    file.node = identity.node;
    file.instance = identity.instance;
    file.quarantined = identity.quarantined_wall_ms != 0;
    if let Some(repair) = file.repair.as_mut().filter(|_| identity.takes_part) {
        repair.set_step(Step::Done);
    }
}

#[cfg(test)]
#[path = "member_file_tests.rs"]
mod tests;
