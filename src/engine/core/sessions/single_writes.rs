//! The replies to the latest writes that have a [`WriteId`] instead of a session.
//!
//! Invariants:
//!
//! - The table holds the greatest [`SINGLE_WRITES_MAX`] ids that have run. It drops an id only for
//!   a greater one, so a dropped id stays below all others for ever. Such an id is refused, so no
//!   write is ever applied twice.
//! - No id has a future revision. Otherwise one caller could make everybody else's ids too old.
//! - No reply is larger than [`SINGLE_WRITE_REPLY_BYTES_MAX`].

use imbl::OrdMap;

use super::first_reply::FirstReply;
use crate::command::{Revision, WriteId};
use crate::limits::{SINGLE_WRITE_REPLY_BYTES_MAX, SINGLE_WRITES_MAX};
use crate::outcome::Reply;
use crate::refusal::Refusal;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SingleWrites(OrdMap<WriteId, FirstReply>);

impl SingleWrites {
    /// Returns the original reply, if this write is a retry. `newest` is the state's revision.
    ///
    /// # Errors
    /// [`Refusal::SequenceReused`], [`Refusal::SequenceTooOld`] or [`Refusal::RevisionFuture`].
    pub fn recall(&self, id: WriteId, command: u64, newest: Revision) -> Result<Option<&FirstReply>, Refusal> {
        let sequence = id.revision;
        if let Some(first) = self.0.get(&id) {
            #[cfg(madsim)]
            ringfence_probes::plant!(SingleWriteForgotten => return Ok(None));
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::SINGLE_WRITE_REMEMBERED);
            return if first.command == command { Ok(Some(first)) } else { Err(Refusal::SequenceReused { sequence }) };
        }
        match self.0.get_min() {
            Some((oldest, _)) if self.0.len() == SINGLE_WRITES_MAX && id < *oldest => {
                Err(Refusal::SequenceTooOld { sequence, oldest: oldest.revision })
            }
            _ if id.revision > newest => Err(Refusal::RevisionFuture { requested: id.revision, newest }),
            _ => Ok(None),
        }
    }

    /// Stores the reply to a write that [`Self::recall`] has found to be new.
    pub fn remember(&mut self, id: WriteId, command: u64, result: &Result<Reply, Refusal>) {
        let mut first = match result {
            Ok(_) => FirstReply::new(command, result),
            Err(refusal) => FirstReply::new(command, &Err(shortened(refusal.clone()))),
        };
        if first.bytes() > SINGLE_WRITE_REPLY_BYTES_MAX {
            first.give_up();
        }
        self.0.insert(id, first);
        if let Some((oldest, _)) = self.0.get_min().filter(|_| self.0.len() > SINGLE_WRITES_MAX) {
            let oldest = *oldest;
            self.0.remove(&oldest);
        }
    }

    /// Restores a reply from a snapshot.
    ///
    /// # Errors
    /// If the reply would break an invariant.
    pub fn restore(&mut self, id: WriteId, first: FirstReply, newest: Revision) -> Result<(), String> {
        let fits = self.0.len() < SINGLE_WRITES_MAX && first.bytes() <= SINGLE_WRITE_REPLY_BYTES_MAX;
        if !fits || id.revision > newest || self.0.insert(id, first).is_some() {
            return Err(format!("the reply to {id:?} is there twice, or beyond a limit"));
        }
        Ok(())
    }

    /// Returns the replies in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (WriteId, &FirstReply)> + Send + '_ {
        self.0.iter().map(|(id, first)| (*id, first))
    }
}

/// Cuts the text of a refusal, which may quote a long key.
fn shortened(mut refusal: Refusal) -> Refusal {
    if let Refusal::InvalidKey(text)
    | Refusal::InvalidRange(text)
    | Refusal::InvalidArgument(text)
    | Refusal::DuplicateKey(text)
    | Refusal::KeyAbsent(text)
    | Refusal::KeyIsClaim(text)
    | Refusal::KeyNotClaim(text) = &mut refusal
    {
        *text = text[..text.floor_char_boundary(SINGLE_WRITE_REPLY_BYTES_MAX)].to_owned();
    }
    refusal
}
