//! The mark: a key that reserves the cluster's nodes for one import.
//!
//! The mark names the session through which the import writes. A new attempt closes that session,
//! so the cluster refuses delayed writes from the old attempt.
//!
//! The import rewrites the mark before it writes nodes, and again when it has finished writing. So
//! if a node is newer than the mark that says "finished", a client must have written that node. The
//! import then stops rather than overwrite the client's data.

use std::time::{Duration, Instant};

use ringfence_client::{Client, Compare, Error, GetOptions, KeyValue, Op, PutOptions, Revision, Session, Txn};
use serde::{Deserialize, Serialize};

use super::nodes;
use crate::args::import::Ensemble;
use crate::commands::import::error::ImportError;
use crate::commands::import::mark::KEY;
use crate::output::escape;
use crate::output::exit;
use crate::output::failure::Failure;

/// While the import writes nodes, it rewrites the mark this often.
const REFRESH: Duration = Duration::from_secs(5);
/// An import writes nodes for at most this long after it last wrote the mark. Any later write must
/// come from a client.
const WRITING_MS_MAX: u64 = 30_000;

#[derive(Serialize, Deserialize)]
struct Record {
    hosts: Vec<String>,
    path: String,
    /// The import has copied the source's changes up to this zxid.
    zxid: i64,
    /// Identifies the importing process by the id of its first session.
    importer: u64,
    session: u64,
    writing: bool,
}

impl Record {
    fn of(mark: &KeyValue) -> Option<Self> {
        serde_json::from_slice(&mark.value).ok()
    }

    fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// Proof that `Reservation::check` succeeded, which allows this import to write the mark.
pub struct Reservation {
    session: Session,
    record: Record,
    /// The revision of the mark that an earlier attempt of this process wrote, if any.
    own: Option<Revision>,
}

impl Reservation {
    /// Fails if the cluster's nodes belong to clients or to another import. `importer` is set once
    /// this process has written a mark. `replace` is honored only while `importer` is `None`, so a
    /// retry never discards a client's writes.
    pub async fn check(
        session: &Session,
        from: &Ensemble,
        importer: Option<u64>,
        replace: bool,
    ) -> Result<Self, ImportError> {
        let (client, Ensemble { hosts, path }) = (session.client(), from.clone());
        let (found, revision) = read(client).await?;
        let (mut zxid, mut own) = (0, None);
        let is_same = |record: &Record| record.path == path && record.hosts.iter().any(|host| hosts.contains(host));
        match (&found, found.as_ref().and_then(Record::of)) {
            (Some(mark), Some(record)) if importer == Some(record.importer) => {
                close(client, record.session).await?;
                refuse_use(client, mark, &record, revision).await?;
                (zxid, own) = (record.zxid, Some(mark.mod_revision));
            }
            _ if importer.is_some() => return Err(ImportError::Replaced),
            _ if replace => {}
            (Some(mark), Some(record)) if is_same(&record) => {
                refuse_use(client, mark, &record, revision).await?;
                zxid = record.zxid;
            }
            (Some(mark), record) => {
                let source = record.map_or(mark.value.clone(), |it| (it.hosts.join(",") + &it.path).into());
                let why = format!("another import into this cluster hasn't ended: {}", escape(&source));
                return Err(refusal("IMPORT_RUNNING", why, "end it with --switch, or take its place with --replace"));
            }
            (None, _) => refuse_nodes(client, &path).await?,
        }
        let importer = importer.unwrap_or(session.id());
        let record = Record { hosts, path, zxid, importer, session: session.id(), writing: true };
        Ok(Self { session: session.clone(), record, own })
    }

    /// Writes the mark, and stops the import that owned the previous mark. `zxid` is the source's
    /// current zxid.
    pub async fn take(self, zxid: i64) -> Result<Mark, ImportError> {
        let Self { session, record, own } = self;
        if zxid < record.zxid {
            let why = format!("ZooKeeper is at zxid {zxid:#x}, but the copy here is from {:#x}", record.zxid);
            return Err(refusal("SOURCE_BEHIND", why, "check whether it has lost data; --replace copies it anyway"));
        }
        // Importing an empty list of nodes creates only the tree's root. Do that first, so that a
        // missing permission or feature level causes an error before the mark is written.
        session.import_nodes(Vec::new()).await?;
        let record = Record { zxid, ..record };
        let mut mark = Mark { session, record, revision: own.unwrap_or(0), written: Instant::now() };
        if own.is_some() {
            mark.write(true).await?;
            return Ok(mark);
        }
        let put = mark.session.kv().put_with(KEY, mark.record.to_bytes(), PutOptions::new().prev()).await?;
        mark.revision = put.revision;
        if let Some(before) = put.prev.as_ref().and_then(Record::of) {
            close(mark.client(), before.session).await?;
        }
        Ok(mark)
    }
}

/// The mark as this attempt last wrote it.
pub struct Mark {
    session: Session,
    record: Record,
    revision: Revision,
    written: Instant,
}

impl Mark {
    pub fn client(&self) -> &Client {
        self.session.client()
    }

    pub fn importer(&self) -> u64 {
        self.record.importer
    }

    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Fails if another import has taken over. Returns the mark and the cluster's revision.
    pub async fn check(&self) -> Result<(KeyValue, Revision), ImportError> {
        let (found, revision) = read(self.client()).await?;
        Ok((found.filter(|mark| mark.mod_revision == self.revision).ok_or(ImportError::Replaced)?, revision))
    }

    /// Returns the session with which to write nodes. Call this method before each write. Fails if
    /// a client has written a node since the mark was last written.
    pub async fn writer(&mut self) -> Result<&Session, ImportError> {
        if !self.record.writing {
            let (mark, revision) = self.check().await?;
            refuse_use(self.client(), &mark, &self.record, revision).await?;
        }
        if !self.record.writing || self.written.elapsed() >= REFRESH {
            self.write(true).await?;
        }
        Ok(&self.session)
    }

    /// Records that the import has copied everything up to this zxid, and is no longer writing.
    pub async fn rest(&mut self, zxid: i64) -> Result<(), ImportError> {
        self.record.zxid = zxid;
        if self.record.writing { self.write(false).await } else { Ok(()) }
    }

    /// Ends the import. From now on the nodes belong to clients.
    pub async fn remove(mut self) -> Result<(), ImportError> {
        self.change(Op::delete(KEY)).await
    }

    async fn write(&mut self, writing: bool) -> Result<(), ImportError> {
        (self.record.writing, self.written) = (writing, Instant::now());
        self.change(Op::put(KEY, self.record.to_bytes())).await
    }

    async fn change(&mut self, op: Op) -> Result<(), ImportError> {
        let txn = Txn::new().when(Compare::mod_revision(KEY).equals(self.revision)).then(op);
        let result = self.session.kv().txn(txn).await?;
        self.revision = result.revision;
        if result.succeeded { Ok(()) } else { Err(ImportError::Replaced) }
    }
}

async fn read(client: &Client) -> Result<(Option<KeyValue>, Revision), Error> {
    let mut range = client.kv().get_with(GetOptions::key(KEY)).await?;
    Ok((range.kvs.pop(), range.revision))
}

async fn close(client: &Client, session: u64) -> Result<(), Error> {
    match client.sessions().close(session).await {
        Ok(_) | Err(Error::SessionLost { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn refuse_nodes(client: &Client, root: &str) -> Result<(), ImportError> {
    let mut count = 0;
    nodes::list(client, root, |all| all, |path, _| count += u64::from(!nodes::BUILT_IN.contains(&path))).await?;
    if count == 0 {
        return Ok(());
    }
    let why = format!("the cluster already has nodes at {} ({count} in all)", escape(root.as_bytes()));
    Err(refusal("NOT_EMPTY", why, "import into an empty cluster or a free path; --replace discards these nodes"))
}

/// Fails if a client wrote a node after the mark was written, up to `revision`.
async fn refuse_use(client: &Client, mark: &KeyValue, record: &Record, revision: Revision) -> Result<(), ImportError> {
    if revision == mark.mod_revision {
        return Ok(());
    }
    let mut foreign = None;
    let newer = |all: GetOptions| all.modified_in(mark.mod_revision + 1..=revision);
    nodes::list(client, &record.path, newer, |path, kv| {
        let is_recent = kv.modified_wall_ms <= mark.modified_wall_ms + WRITING_MS_MAX;
        let is_imported = record.writing && is_recent && kv.session.is_none();
        if !is_imported && !nodes::BUILT_IN.contains(&path) {
            foreign.get_or_insert_with(|| escape(path.as_bytes()));
        }
    })
    .await?;
    let Some(path) = foreign else { return Ok(()) };
    let step = "if your clients have moved, end the import with `ringfence kv delete ringfence-import`; \
                --replace discards their changes";
    Err(refusal("IN_USE", format!("a client has written {path} in this cluster since the import began"), step))
}

fn refusal(reason: &str, why: String, step: &str) -> ImportError {
    Failure::new(exit::REFUSED, reason, why).next(step).into()
}
