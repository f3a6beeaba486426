//! Backups: the cluster's state at one revision, as the bytes of a file.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ringfence_proto::v1::{self, cluster_client::ClusterClient};
use tokio_stream::StreamExt as _;
use tonic::{Status, Streaming};

use super::cluster::Cluster;
use crate::{
    call::{Attempt, Error, Failure, Result, Revision, Subject, Verdict, classify},
    wire::{Address, HasHeader, LongCall, MESSAGE_BYTES_MAX, Member, NO_ANSWER, Progress},
};

/// The client gives up on a member that is silent for this long. Each chunk of a backup normally
/// arrives within milliseconds.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A backup that one member is streaming. From [`Cluster::backup`](crate::Cluster::backup).
/// Dropping this value cancels the stream.
///
/// The file is complete only once [`Backup::next`] returns `None`. Until then, keep the file under
/// a temporary name.
#[derive(Debug)]
pub struct Backup {
    parts: Streaming<v1::ClusterBackupResponse>,
    /// Keeps the call's connection reserved while the stream is open.
    _call: LongCall,
    progress: Progress,
    address: Address,
    /// The state's revision. The backup includes every write that was acknowledged before the call,
    /// unless it was requested with `stale_backup`.
    pub revision: Revision,
    /// The number of keys in the backup, claims included.
    pub keys: u64,
    /// The number of sessions in the backup.
    pub sessions: u64,
    /// The number of records received so far.
    pub records: u64,
    complete: bool,
}

/// A backup stream and its first response.
struct BegunBackup {
    first: v1::ClusterBackupResponse,
    parts: Streaming<v1::ClusterBackupResponse>,
    call: LongCall,
    address: Address,
}

impl HasHeader for BegunBackup {
    fn header(&self) -> Option<&v1::ResponseHeader> {
        self.first.header()
    }
}

impl BegunBackup {
    async fn at(member: Arc<Member>, stale: bool) -> Result<Self, Status> {
        let call = member.long();
        let mut client = ClusterClient::new(call.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let request = v1::ClusterBackupRequest {};
        let begun = if stale { client.stale_backup(request).await } else { client.backup(request).await };
        let mut parts = begun?.into_inner();
        let first = parts
            .next()
            .await
            .unwrap_or_else(|| Err(Status::unavailable("the backup stream ended without a response")))?;
        Ok(Self { first, parts, call, address: member.address().clone() })
    }
}

impl Cluster {
    /// Streams a backup file of the whole state at one revision. The backup includes every write
    /// that was acknowledged before this call. Any member can send a backup, and keeps serving
    /// other calls meanwhile.
    ///
    /// # Errors
    /// [`Error::Unavailable`]; refusal `BACKUPS_RUNNING`.
    pub async fn backup(&self) -> Result<Backup> {
        self.begin_backup(false).await
    }

    /// Like [`Cluster::backup`], but copies the state that one member has applied so far. The call
    /// needs no leader, and the backup may lack acknowledged writes.
    ///
    /// # Errors
    /// The same as for [`Cluster::backup`].
    pub async fn stale_backup(&self) -> Result<Backup> {
        self.begin_backup(true).await
    }

    async fn begin_backup(&self, stale: bool) -> Result<Backup> {
        let plan = self.client.read("backup");
        let begun =
            self.client.dispatcher().attempt(plan, |Attempt { member, .. }| BegunBackup::at(member, stale)).await;
        let BegunBackup { first, parts, call, address } = match begun {
            Ok(answer) => answer.body,
            Err(Failure { error: Error::Timeout { message }, .. }) => return Err(Error::Unavailable { message }),
            Err(failure) => return Err(failure.error),
        };
        Ok(Backup {
            parts,
            _call: call,
            progress: self.client.dispatcher().member(&address).progress.clone(),
            address,
            revision: first.revision(),
            keys: first.keys,
            sessions: first.sessions,
            records: 0,
            complete: false,
        })
    }
}

impl Backup {
    /// Returns the next bytes of the file, or `None` once it is complete.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the member fails or stays silent: discard the bytes so far and
    /// start again. Refusal `BACKUP_TOO_SLOW`.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        while !self.complete {
            let part = match self.progress.unless_silent(SILENCE_MAX, self.parts.next()).await {
                Some(Some(Ok(part))) => part,
                Some(Some(Err(status))) => {
                    return Err(match classify(&status, Subject::default()) {
                        Verdict::Final(error) => error,
                        Verdict::NotDone(trouble) | Verdict::Unknown(trouble) => self.cut_off(&trouble.message),
                    });
                }
                Some(None) => return Err(self.cut_off("the stream ended")),
                None => return Err(self.cut_off(NO_ANSWER)),
            };
            self.records = part.records;
            self.complete = part.complete;
            if !part.chunk.is_empty() {
                return Ok(Some(part.chunk));
            }
        }
        Ok(None)
    }

    fn cut_off(&self, why: &str) -> Error {
        Error::Unavailable { message: format!("the backup from {} was cut off: {why}", self.address) }
    }
}

/// The summary of a backup file that was fully read and verified.
#[cfg(feature = "backup-files")]
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct BackupSummary {
    /// Version of the file's layout.
    pub format: u32,
    /// The cluster's id.
    pub cluster_id: u64,
    /// The cluster's name.
    pub cluster: String,
    /// The member that made the backup.
    pub node: u64,
    /// The server version of the member that made the backup.
    pub version: String,
    /// The state's revision.
    pub revision: Revision,
    /// When the backup was made, by that member's wall clock, in milliseconds since 1970. For
    /// display only.
    pub taken_wall_ms: u64,
    /// The number of keys, including claims.
    pub keys: u64,
    /// The number of sessions.
    pub sessions: u64,
    /// Number of locks and elections that have claims.
    pub locks: u64,
    /// Number of claims in all locks and elections.
    pub claims: u64,
    /// The file's size in bytes.
    pub bytes: u64,
    /// CRC-32 of the whole file.
    pub checksum: u32,
    /// Whether the file's format is too new for this client. If so, only the frames and their
    /// checksums were verified, not the records, and `claims` is 0.
    pub newer_format: bool,
    /// Whether no leader confirmed the saved state, so that it may lack acknowledged writes.
    pub stale: bool,
}

/// Reads a whole backup file and verifies each part. This function blocks.
///
/// # Errors
/// [`std::io::ErrorKind::Unsupported`] for an etcd snapshot, a compressed file or an archive;
/// [`std::io::ErrorKind::InvalidData`] or [`std::io::ErrorKind::UnexpectedEof`], with the position,
/// if the file is damaged or truncated; otherwise any error from reading `input`.
#[cfg(feature = "backup-files")]
pub fn inspect_backup(input: impl std::io::Read) -> std::io::Result<BackupSummary> {
    let ringfence_proto::backup::Summary { header, bytes, claims, checksum } = ringfence_proto::backup::inspect(input)?;
    Ok(BackupSummary {
        format: header.format,
        newer_format: header.format > ringfence_proto::backup::FORMAT,
        stale: header.stale,
        cluster_id: header.cluster,
        cluster: header.cluster_name,
        node: header.node,
        version: header.version,
        revision: header.revision,
        taken_wall_ms: header.taken_wall_ms,
        keys: header.keys,
        sessions: header.sessions,
        locks: header.queues,
        claims,
        bytes,
        checksum,
    })
}
