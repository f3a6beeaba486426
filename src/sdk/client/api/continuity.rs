//! Checks that a watch's new stream continues the history that the watch has delivered. Otherwise
//! the watch would silently skip a new or rolled-back cluster's changes up to its old position.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ringfence_proto::v1;

use super::{
    options::{GetOptions, WatchOptions},
    types::KeyValue,
};
use crate::{
    call::{Dispatcher, Error, Known, Revision, Subject, Trouble, Verdict, classify},
    wire::{Address, NO_ANSWER},
};

/// How long a member may take to read one key from its own state.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// A stream that a member has just established.
pub(super) struct Opened<'a> {
    pub(super) dispatcher: &'a Arc<Dispatcher>,
    pub(super) address: &'a Address,
    pub(super) header: v1::ResponseHeader,
    /// The client's knowledge before it opened the stream.
    pub(super) known: Known,
}

/// The newest version that a watch has delivered. It reveals a cluster that went back, and has
/// passed the watch's position again since.
pub(super) struct Witness {
    /// A revision at which the key had this version.
    at: Revision,
    key: Bytes,
    value: Bytes,
    mod_revision: Revision,
}

impl Witness {
    pub(super) fn of(kv: &KeyValue, at: Revision) -> Self {
        // Copy the bytes, which would otherwise keep their whole message in memory.
        let (key, value) = (Bytes::copy_from_slice(&kv.key), Bytes::copy_from_slice(&kv.value));
        Self { at, key, value, mod_revision: kv.mod_revision }
    }
}

impl Opened<'_> {
    /// Checks a watch's first stream.
    pub(super) async fn begins(&self, options: &WatchOptions) -> Result<(), Verdict> {
        if self.header.revision < options.reached {
            let (after, newest) = (options.reached, self.dispatcher.fresh_revision(self.address).await?);
            if newest < after {
                return Err(Verdict::Final(Error::Refused {
                    reason: "REVISION_FUTURE".to_owned(),
                    message: format!(
                        "the cluster is at revision {newest}, and hasn't reached {after}; if it was wiped or rolled \
                         back, start from the present state"
                    ),
                    metadata: [("newest".to_owned(), newest.to_string())].into(),
                }));
            }
        } else if self.header.revision < self.known.revision {
            // Notice a rollback now, so that it doesn't end a watch that began after it. The watch
            // itself needs no quorum, so it starts even if this fails.
            let _ = self.dispatcher.fresh_revision(self.address).await;
        }
        Ok(())
    }

    /// Checks a stream that resumes at revision `next`. Moves the client if the history differs.
    pub(super) async fn resumes(&self, next: Revision, witness: Option<&Witness>) -> Result<(), Verdict> {
        if self.header.revision.saturating_add(1) < next {
            self.dispatcher.fresh_revision(self.address).await?;
        }
        let Some(witness) = witness else { return Ok(()) };
        let request = GetOptions::key(&witness.key).at_revision(witness.at).stale().into_request();
        let member = self.dispatcher.member(self.address);
        let answer = member.progress.unless_silent(READ_TIMEOUT, member.ask(request, READ_TIMEOUT)).await;
        let answer = answer.ok_or_else(|| Verdict::NotDone(Trouble::member(NO_ANSWER)))?;
        match answer.map_err(|status| classify(&status, Subject::default())) {
            Ok(answer) => {
                let is_same = |kv: &v1::KeyValue| kv.mod_revision == witness.mod_revision && kv.value == witness.value;
                if let Some(header) = answer.header.filter(|_| !answer.kvs.iter().any(is_same)) {
                    self.dispatcher.heard(self.address, Some(header)).await.map_err(Verdict::NotDone)?;
                    self.dispatcher.went_back(&header, self.known);
                }
                Ok(())
            }
            // A refusal proves nothing. Most often, the revision was compacted.
            Err(Verdict::Final(_)) => Ok(()),
            Err(verdict) => Err(verdict),
        }
    }
}
