//! The application's list of steps.

use std::{fmt, marker::PhantomData, sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use ringfence_client::{Client, SessionOptions};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::value::{RawValue, to_raw_value};

use super::{
    input::{DATA_BYTES_MAX, Data},
    keys::Keys,
    record::STEP_NAME_BYTES_MAX,
    runs::{Run, Runs},
    step::{Step, StepError},
    worker::Worker,
};
use crate::{
    error::{Error, Result},
    names::{check_id, check_name},
};

/// Every record of a run lists all steps.
const STEPS_MAX: usize = 64;

/// A step yields new data, and an undo none.
pub(super) type Attempt = BoxFuture<'static, Result<Option<Data>, StepError>>;
/// A step or an undo over JSON. It fails at once if the data doesn't fit the application's type.
pub(super) type Call<C> = Box<dyn Fn(Arc<C>, Step, &RawValue) -> serde_json::Result<Attempt> + Send + Sync>;

pub(super) struct Calls<C> {
    pub(super) run: Call<C>,
    pub(super) undo: Option<Call<C>>,
}

#[derive(Clone, Debug)]
pub(super) struct StepSettings {
    pub(super) name: String,
    pub(super) within: Duration,
    is_last: bool,
}

/// All of a definition that doesn't depend on the application's types.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) keys: Keys,
    pub(super) version: u32,
    pub(super) steps: Vec<StepSettings>,
    pub(super) check_data: fn(&RawValue) -> serde_json::Result<()>,
    pub(super) session: SessionOptions,
    pub(super) room: usize,
    pub(super) at_once: usize,
    pub(super) pause_max: Duration,
    pub(super) keep: u64,
    within: Duration,
}

impl Settings {
    pub(super) fn step_names(&self) -> impl Iterator<Item = &String> {
        self.steps.iter().map(|step| &step.name)
    }
}

/// A list of steps over data of type `D`. Steps reach their services through a context `C`.
///
/// A step may be called again after it had its effect: pass [`Step::key`] to the service, and let
/// the service remember it.
#[must_use = "a saga does nothing before `work` or `start`"]
pub struct Saga<C, D> {
    settings: Settings,
    calls: Vec<Arc<Calls<C>>>,
    data: PhantomData<fn(D) -> D>,
}

impl<C: Send + Sync + 'static, D: Serialize + DeserializeOwned + Send + 'static> Saga<C, D> {
    /// Begins a definition. Raise the version when the steps or the type of the data change.
    pub fn define(name: impl Into<String>, version: u32) -> Self {
        let settings = Settings {
            keys: Keys { name: name.into() },
            version,
            steps: Vec::new(),
            check_data: |data| serde_json::from_str::<D>(data.get()).map(drop),
            session: SessionOptions::new(),
            room: 1024,
            at_once: 256,
            pause_max: Duration::from_secs(300),
            keep: 100_000,
            within: Duration::from_secs(60),
        };
        Self { settings, calls: Vec::new(), data: PhantomData }
    }

    /// Adds a step and its undo. The undo must succeed if there is nothing to undo.
    pub fn step<F, A, U, B>(self, name: &str, run: F, undo: U) -> Self
    where
        F: Fn(Arc<C>, Step, D) -> A + Send + Sync + 'static,
        A: Future<Output = Result<D, StepError>> + Send + 'static,
        U: Fn(Arc<C>, Step, D) -> B + Send + Sync + 'static,
        B: Future<Output = Result<(), StepError>> + Send + 'static,
    {
        let undo: Call<C> = Box::new(move |context, step, data| {
            Ok(undo(context, step, serde_json::from_str(data.get())?).map(|undone| undone.map(|()| None)).boxed())
        });
        self.push(name, run, Some(undo), false)
    }

    /// Adds a step that leaves nothing to undo, such as a check.
    pub fn step_without_undo<F, A>(self, name: &str, run: F) -> Self
    where
        F: Fn(Arc<C>, Step, D) -> A + Send + Sync + 'static,
        A: Future<Output = Result<D, StepError>> + Send + 'static,
    {
        self.push(name, run, None, false)
    }

    /// Adds a final step that can't be undone. If it refuses, the steps before it are undone.
    pub fn last<F, A>(self, name: &str, run: F) -> Self
    where
        F: Fn(Arc<C>, Step, D) -> A + Send + Sync + 'static,
        A: Future<Output = Result<D, StepError>> + Send + 'static,
    {
        self.push(name, run, None, true)
    }

    fn push<F, A>(mut self, name: &str, run: F, undo: Option<Call<C>>, is_last: bool) -> Self
    where
        F: Fn(Arc<C>, Step, D) -> A + Send + Sync + 'static,
        A: Future<Output = Result<D, StepError>> + Send + 'static,
    {
        let run: Call<C> = Box::new(move |context, step, data| {
            let attempt = run(context, step, serde_json::from_str(data.get())?);
            Ok(attempt.map(|data| Ok(Some(to_raw_value(&data?)?))).boxed())
        });
        self.settings.steps.push(StepSettings { name: name.to_owned(), within: self.settings.within, is_last });
        self.calls.push(Arc::new(Calls { run, undo }));
        self
    }

    /// The time for one attempt of the step that was added last, and of its undo. Before the first
    /// step, it sets the time for all. A slower attempt is dropped and retried. 60 s by default.
    pub fn within(mut self, time: Duration) -> Self {
        *self.settings.steps.last_mut().map_or(&mut self.settings.within, |step| &mut step.within) = time;
        self
    }

    /// How many bytes of JSON the steps may add to the input. 1024 by default.
    pub fn room(mut self, bytes: usize) -> Self {
        self.settings.room = bytes;
        self
    }

    /// How long the runs of a dead worker wait for another. 10 s by default.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.settings.session = self.settings.session.ttl(ttl);
        self
    }

    /// Describes this worker to operators.
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.settings.session = self.settings.session.owner(owner);
        self
    }

    /// How many runs a worker executes at a time; paused and stuck ones don't count. 256 by
    /// default.
    pub fn at_once(mut self, runs: usize) -> Self {
        self.settings.at_once = runs;
        self
    }

    /// The longest pause between attempts. Pauses double from 100 ms. 5 min by default.
    pub fn pause_max(mut self, pause: Duration) -> Self {
        self.settings.pause_max = pause;
        self
    }

    /// How many ended runs the cluster remembers. 100 000 by default.
    pub fn keep(mut self, runs: u64) -> Self {
        self.settings.keep = runs;
        self
    }

    /// Checks the definition, without a cluster.
    ///
    /// # Errors
    /// [`Error::Invalid`], which names the first fault.
    pub fn check(&self) -> Result<()> {
        check(&self.settings)
    }

    /// Starts a worker in the background, and waits until it has joined the others.
    ///
    /// # Errors
    /// As [`Saga::check`]; [`Error::Client`] if the cluster is unreachable or refuses the worker.
    /// The worker waits out later outages.
    pub async fn work(&self, client: &Client, context: Arc<C>) -> Result<Worker> {
        self.check()?;
        Worker::start(client, self.settings.clone(), Box::new(Bound { context, calls: self.calls.clone() })).await
    }

    /// Starts a run, or finds the one that has this id. See [`Runs::start`].
    ///
    /// # Errors
    /// As [`Runs::start`].
    pub async fn start(&self, client: &Client, id: &str, input: &D) -> Result<Run<D>> {
        Runs::of(client, &self.settings.keys.name)?.start(id, input).await
    }
}

impl<C, D> Clone for Saga<C, D> {
    fn clone(&self) -> Self {
        Self { settings: self.settings.clone(), calls: self.calls.clone(), data: PhantomData }
    }
}

impl<C, D> fmt::Debug for Saga<C, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Saga").field(&self.settings).finish()
    }
}

/// The steps with their context, so that the worker needs no type parameters.
pub(super) trait Steps: Send + Sync {
    fn call(&self, index: usize, step: Step, data: &RawValue) -> serde_json::Result<Attempt>;
}

struct Bound<C> {
    context: Arc<C>,
    calls: Vec<Arc<Calls<C>>>,
}

impl<C: Send + Sync> Steps for Bound<C> {
    fn call(&self, index: usize, step: Step, data: &RawValue) -> serde_json::Result<Attempt> {
        let Calls { run, undo } = &*self.calls[index];
        match if step.is_undo() { undo.as_ref() } else { Some(run) } {
            Some(call) => call(self.context.clone(), step, data),
            None => Ok(async { Ok(None) }.boxed()),
        }
    }
}

fn check(settings: &Settings) -> Result<()> {
    let Settings { keys, steps, room, at_once, pause_max, keep, .. } = settings;
    let require = |holds: bool, message: String| if holds { Ok(()) } else { Err(Error::invalid(message)) };
    check_name(&keys.name)?;
    require((1..=STEPS_MAX).contains(&steps.len()), format!("a saga has 1 to {STEPS_MAX} steps, not {}", steps.len()))?;
    for (index, StepSettings { name, within, is_last }) in steps.iter().enumerate() {
        let too_long = format!("step {} has a name of more than {STEP_NAME_BYTES_MAX} bytes", index + 1);
        require(name.len() <= STEP_NAME_BYTES_MAX, too_long)?;
        check_id("step name", name)?;
        require(steps[..index].iter().all(|step| step.name != *name), format!("two steps are called {name:?}"))?;
        require(!within.is_zero(), format!("`within` of the step {name:?} must be more than 0"))?;
        require(!is_last || index + 1 == steps.len(), format!("a step follows {name:?}, which can't be undone"))?;
    }
    require(*room <= DATA_BYTES_MAX, format!("`room` is at most {DATA_BYTES_MAX} bytes, not {room}"))?;
    require((1..=1_000_000).contains(at_once), format!("`at_once` must be 1 to 1000000, not {at_once}"))?;
    require(!pause_max.is_zero(), "`pause_max` must be more than 0".to_owned())?;
    require(*keep > 0, "`keep` must be more than 0".to_owned())
}
