//! Starts and lists runs. None of this needs the saga's definition.

use std::{
    collections::{BTreeMap, BTreeSet},
    marker::PhantomData,
};

use ringfence_client::{
    Client, Compare, Error as ClientError, GetOptions, KeyValue, Op, SortBy, Txn, WatchItem, WatchOptions,
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    info::RunInfo,
    input,
    keys::{Keys, found, id_in},
    record::{Ended, RunState},
};
use crate::{
    error::{Error, Result},
    names::{check_id, check_name},
    pages::read_all,
};

/// Maximum number of attempts to start a run: enough to survive a leader change.
const START_ATTEMPTS: u32 = 3;

/// The runs of a saga.
#[derive(Clone, Debug)]
pub struct Runs {
    pub(super) client: Client,
    pub(super) keys: Keys,
    pub(super) reason: Option<String>,
}

impl Runs {
    /// The runs of the saga with this name.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a bad name.
    pub fn of(client: &Client, name: &str) -> Result<Self> {
        check_name(name)?;
        Ok(Self { client: client.clone(), keys: Keys { name: name.to_owned() }, reason: None })
    }

    /// Sets the reason to give with later calls of `retry`, `skip` and `undo`. The reason is stored
    /// in the run's history.
    #[must_use]
    pub fn because(self, reason: impl Into<String>) -> Self {
        Self { reason: Some(reason.into()), ..self }
    }

    /// Starts a run. If a run with this id exists, returns that run and ignores the input, so this
    /// is always safe to repeat.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a bad id, or input over 64 KiB of JSON; [`Error::Client`].
    pub async fn start<D: Serialize>(&self, id: &str, input: &D) -> Result<Run<D>> {
        check_id("id", id)?;
        let input =
            serde_json::to_string(input).map_err(|why| Error::invalid(format!("the input is not JSON: {why}")))?;
        input::check_size(&input).map_err(Error::invalid)?;
        let unknown = self.places(id).into_iter().map(Compare::absent).fold(Txn::new(), Txn::when);
        let txn = unknown.then(Op::put(self.keys.waiting(id), input));
        let mut attempt = 1;
        loop {
            match self.client.kv().txn(txn.clone()).await {
                Ok(answer) => return Ok(Run { is_new: answer.succeeded, ..self.run(id) }),
                Err(ClientError::Unknown { .. }) if attempt < START_ATTEMPTS => attempt += 1,
                Err(error) if attempt > 1 => return Err(ClientError::Unknown { message: error.to_string() }.into()),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns a handle to a run that was started earlier.
    pub fn run<D>(&self, id: &str) -> Run<D> {
        Run { runs: self.clone(), id: id.to_owned(), is_new: false, data: PhantomData }
    }

    /// Counts the live workers of each version.
    ///
    /// # Errors
    /// [`Error::Client`].
    pub async fn workers(&self) -> Result<BTreeMap<u32, usize>> {
        self.keys.workers(&self.client).await
    }

    /// Lists the runs that haven't ended: first the stuck runs, then the running runs, then the
    /// waiting runs. Within each group, the oldest run comes first.
    ///
    /// # Errors
    /// [`Error::Client`].
    pub async fn open(&self) -> Result<Vec<RunInfo>> {
        let (new, run) = (self.keys.waiting(""), self.keys.runs_of(0));
        // Read the start requests before the records. A start request turns into a record, never
        // the reverse, so this order can't miss a run that is taken between the two reads.
        let waiting = read_all(&self.client, &new).await?;
        let open = read_all(&self.client, &self.keys.runs()).await?;
        let (fleet, signals) = (self.keys.fleet(&self.client).await?, self.signals(&self.keys.all_signals()).await?);
        let mut by_id = BTreeMap::new();
        let waiting = waiting.iter().map(|kv| RunInfo::waiting(kv, &new, &fleet.workers));
        for info in waiting.chain(open.iter().map(|kv| RunInfo::open(kv, &run, &fleet, &signals))) {
            by_id.insert(info.id.clone(), info);
        }
        let mut all: Vec<_> = by_id.into_values().collect();
        all.sort_by_key(|info| (info.stuck.is_none(), info.state == RunState::Waiting, info.started_ms));
        Ok(all)
    }

    /// Lists up to `limit` ended runs, newest first.
    ///
    /// # Errors
    /// [`Error::Client`].
    pub async fn ended(&self, limit: u32) -> Result<Vec<RunInfo>> {
        let prefix = self.keys.done("");
        let mut newest = GetOptions::prefix(&prefix).sort_by(SortBy::CreateRevision).descending();
        let mut all = Vec::new();
        while let left @ 1.. = limit.saturating_sub(all.len() as u32) {
            let page = self.client.kv().get_with(newest.clone().limit(left.min(10_000))).await?;
            all.extend(page.kvs.iter().map(|kv| RunInfo::ended(kv, &prefix)));
            match page.kvs.last() {
                Some(last) if page.more => newest = newest.created_in(..last.create_revision),
                _ => break,
            }
        }
        Ok(all)
    }

    /// Reads one run.
    ///
    /// # Errors
    /// [`Error::NotFound`]; [`Error::Client`].
    pub async fn get(&self, id: &str) -> Result<RunInfo> {
        Ok(match self.find(id).await? {
            Place::Ended(kv) => RunInfo::ended(&kv, &self.keys.done("")),
            Place::Open(kv) => {
                let (fleet, signals) =
                    (self.keys.fleet(&self.client).await?, self.signals(&self.keys.signals(id)).await?);
                RunInfo::open(&kv, &self.keys.runs_of(0), &fleet, &signals)
            }
            Place::Waiting(kv) => RunInfo::waiting(&kv, &self.keys.waiting(""), &self.workers().await?),
        })
    }

    /// Lists the stored signals below a prefix as `ID/NAME`.
    async fn signals(&self, prefix: &str) -> Result<BTreeSet<String>> {
        let (stored, all) = (read_all(&self.client, prefix).await?, self.keys.all_signals());
        Ok(stored.iter().filter_map(|kv| id_in(kv, &all)).map(str::to_owned).collect())
    }

    pub(super) fn places(&self, id: &str) -> [String; 3] {
        [self.keys.done(id), self.keys.run(id), self.keys.waiting(id)]
    }

    /// Finds a run's key. The id is validated only if no key is found, because other programs may
    /// have stored runs with invalid ids.
    pub(super) async fn find(&self, id: &str) -> Result<Place> {
        let txn = self.places(id).into_iter().map(Op::get).fold(Txn::new(), Txn::then);
        let [done, run, new] = found(self.client.kv().txn(txn).await?);
        if let Some(place) = done.map(Place::Ended).or(run.map(Place::Open)).or(new.map(Place::Waiting)) {
            return Ok(place);
        }
        check_id("id", id)?;
        Err(Error::NotFound { message: format!("the saga {:?} has no run {id:?}", self.keys.name) })
    }
}

pub(super) fn conflict(id: &str, state: &str) -> Error {
    Error::Conflict { message: format!("the run {id:?} {state}") }
}

pub(super) enum Place {
    Waiting(KeyValue),
    Open(KeyValue),
    Ended(KeyValue),
}

/// One run of a saga. Dropping this doesn't stop the run.
#[derive(Clone, Debug)]
pub struct Run<D> {
    runs: Runs,
    id: String,
    is_new: bool,
    data: PhantomData<fn() -> D>,
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<D> {
    /// All steps are done. The value is the data that the last step returned. For a saga defined
    /// with `with_results`, the value has the input and all steps' results.
    Done(D),
    /// All steps that had begun are undone.
    Undone {
        /// The step that refused, or at which an operator asked to undo the run.
        step: String,
        /// The reason.
        why: String,
    },
}

impl<D> Run<D> {
    /// The run's id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Whether this call of `start` created the run. The result can be false even for a new run, if
    /// the call was retried after a lost response.
    pub fn is_new(&self) -> bool {
        self.is_new
    }
}

impl<D: DeserializeOwned> Run<D> {
    /// Waits until the run has ended, using one watch. The wait continues during outages, and while
    /// the run is stuck. Cancel safe.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the run is unknown, or its record was already deleted;
    /// [`Error::Unreadable`] if its data doesn't decode to `D`; [`Error::Client`] if the wait can't
    /// begin.
    pub async fn outcome(&self) -> Result<Outcome<D>> {
        let stored = self.end().await?;
        let unreadable = |why| Error::unreadable(&stored.key, why);
        let ended: Ended = serde_json::from_slice(&stored.value).map_err(unreadable)?;
        Ok(match ended.outcome {
            RunState::Done => Outcome::Done(serde_json::from_str(ended.data.get()).map_err(unreadable)?),
            _ => Outcome::Undone { step: ended.step.unwrap_or_default(), why: ended.why.unwrap_or_default() },
        })
    }

    async fn end(&self) -> Result<KeyValue> {
        if let Place::Ended(stored) = self.runs.find(&self.id).await? {
            return Ok(stored);
        }
        let options = WatchOptions::key(self.runs.keys.done(&self.id)).snapshot().no_delete();
        let mut watcher = self.runs.client.watch(options).await?;
        loop {
            let stored = match watcher.next().await.ok_or(ClientError::Closed)?? {
                WatchItem::Snapshot { mut kvs, .. } => kvs.pop(),
                WatchItem::Events(mut events) => events.pop().map(|event| event.kv),
                _ => None,
            };
            if let Some(stored) = stored {
                return Ok(stored);
            }
        }
    }
}
