//! The builder with which an application defines a saga's steps.

use std::{fmt, marker::PhantomData, sync::Arc, time::Duration};

use futures::FutureExt as _;
use ringfence_client::{Client, SessionOptions};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::value::{RawValue, to_raw_value};

use super::{
    keys::Keys,
    report::{Observer, Report},
    runs::{Run, Runs},
    settings::{Attempt, Keep, OnTimeout, Settings, StepKind, StepSettings, Steps, Undo},
    step::{Step, StepError},
    worker::Worker,
};
use crate::error::Result;

/// Runs a step or an undo on raw JSON. Fails at once if the JSON doesn't decode to the
/// application's type.
type Call<C> = Box<dyn Fn(Arc<C>, Step, &RawValue) -> serde_json::Result<Attempt> + Send + Sync>;

/// A step's function and its undo. A step that only waits has neither.
struct Calls<C> {
    run: Option<Call<C>>,
    undo: Option<Call<C>>,
}

/// A list of steps over data of type `D`. Each step gets a context `C`, through which it calls
/// external services.
///
/// A step may be called again even though it has already taken effect. So pass [`Step::key`] to the
/// service, and let the service use that key to ignore duplicates.
#[must_use = "a saga does nothing before `work` or `start`"]
pub struct Saga<C, D> {
    pub(super) settings: Settings,
    calls: Vec<Arc<Calls<C>>>,
    data: PhantomData<fn(D) -> D>,
}

impl<C: Send + Sync + 'static, D: Serialize + DeserializeOwned + Send + 'static> Saga<C, D> {
    /// Begins a definition. Raise the version when the steps or the type of the data change.
    pub fn define(name: impl Into<String>, version: u32) -> Self {
        let settings = Settings {
            keys: Keys { name: name.into() },
            version,
            has_results: false,
            steps: Vec::new(),
            check_data: |data| serde_json::from_str::<D>(data.get()).map(drop),
            session: SessionOptions::new(),
            room: 1024,
            at_once: 256,
            pause_max: Duration::from_secs(300),
            grace: Duration::from_secs(5),
            keep: Keep { runs: 100_000, age: None, bytes: None },
            observer: None,
            within: Duration::from_secs(60),
            deadline: None,
        };
        Self { settings, calls: Vec::new(), data: PhantomData }
    }

    /// Begins a definition whose runs keep their input and each step's result. Only such a saga can
    /// have steps that wait.
    ///
    /// Each step and undo gets `{"input": …, "results": {"STEP": …}}`, and a step returns only its
    /// own result. So `D` must accept any JSON, as `serde_json::Value` does. Ended runs are kept
    /// for seven days. The same version number can't be used both with this function and with
    /// [`Saga::define`].
    pub fn with_results(name: impl Into<String>, version: u32) -> Self {
        let mut saga = Self::define(name, version).room(256).keep_for(Duration::from_secs(7 * 24 * 3600));
        saga.settings.has_results = true;
        saga
    }

    /// Adds a step and its undo. The undo must also succeed if the step never took effect.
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
        self.push(name, run, Some(undo), StepKind::Call)
    }

    /// Adds a step that leaves nothing to undo, such as a check.
    pub fn step_without_undo<F, A>(self, name: &str, run: F) -> Self
    where
        F: Fn(Arc<C>, Step, D) -> A + Send + Sync + 'static,
        A: Future<Output = Result<D, StepError>> + Send + 'static,
    {
        self.push(name, run, None, StepKind::Call)
    }

    /// Adds a final step that can't be undone. If this step refuses, the earlier steps are undone.
    pub fn last<F, A>(self, name: &str, run: F) -> Self
    where
        F: Fn(Arc<C>, Step, D) -> A + Send + Sync + 'static,
        A: Future<Output = Result<D, StepError>> + Send + 'static,
    {
        self.push(name, run, None, StepKind::Last)
    }

    /// Adds a step that waits for the duration `time`. The saga must be defined with
    /// [`Saga::with_results`].
    pub fn wait(self, name: &str, time: Duration) -> Self {
        self.add(name, StepKind::Pause(time), Calls { run: None, undo: None })
    }

    /// Adds a step that waits until [`Runs::signal`] sends a signal with the step's name. The
    /// signal's data becomes the step's result. The saga must be defined with
    /// [`Saga::with_results`].
    pub fn wait_for_signal(self, name: &str, timeout: Option<(Duration, OnTimeout)>) -> Self {
        self.add(name, StepKind::Signal(timeout), Calls { run: None, undo: None })
    }

    fn push<F, A>(self, name: &str, run: F, undo: Option<Call<C>>, kind: StepKind) -> Self
    where
        F: Fn(Arc<C>, Step, D) -> A + Send + Sync + 'static,
        A: Future<Output = Result<D, StepError>> + Send + 'static,
    {
        let run: Call<C> = Box::new(move |context, step, data| {
            let attempt = run(context, step, serde_json::from_str(data.get())?);
            Ok(attempt.map(|data| Ok(Some(to_raw_value(&data?)?))).boxed())
        });
        self.add(name, kind, Calls { run: Some(run), undo })
    }

    fn add(mut self, name: &str, kind: StepKind, calls: Calls<C>) -> Self {
        let Settings { within, deadline, .. } = self.settings;
        let undo = if calls.undo.is_some() { Undo::ByKey } else { Undo::None };
        self.settings.steps.push(StepSettings { name: name.to_owned(), kind, undo, within, deadline });
        self.calls.push(Arc::new(calls));
        self
    }

    /// Declares that the undo of the most recently added step can't work without the step's result.
    /// If the step may have had an effect, the worker repeats it until it succeeds or refuses, and
    /// undoes it only then. Otherwise the worker leaves the undo out.
    pub fn undo_needs_result(mut self) -> Self {
        if let Some(step) = self.settings.steps.last_mut().filter(|step| step.undo != Undo::None) {
            step.undo = Undo::ByResult;
        }
        self
    }

    /// Sets the timeout for each attempt of the most recently added step, and for each attempt of
    /// that step's undo. If called before the first step, it sets the default for all steps. An
    /// attempt that times out is dropped and retried. 60 s by default.
    pub fn within(mut self, time: Duration) -> Self {
        *self.settings.steps.last_mut().map_or(&mut self.settings.within, |step| &mut step.within) = time;
        self
    }

    /// Limits the total time for all attempts of the most recently added step. If the time runs
    /// out, the run is undone. If called before the first step, it sets the default for all steps.
    /// Only calls and the pauses between them count, and no wait for a worker.
    /// The saga must be defined with [`Saga::with_results`].
    pub fn deadline(mut self, time: Duration) -> Self {
        *self.settings.steps.last_mut().map_or(&mut self.settings.deadline, |step| &mut step.deadline) = Some(time);
        self
    }

    /// How many bytes of JSON the steps may add to the input. 1024 by default. For a saga defined
    /// with `with_results`, the default is 256, and the value isn't a limit but only the space that
    /// is reserved. A record can grow beyond that space as long as the cluster's state isn't full.
    pub fn room(mut self, bytes: usize) -> Self {
        self.settings.room = bytes;
        self
    }

    /// The TTL of the worker's session. If the worker dies, other workers take over its runs after
    /// this time. 10 s by default.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.settings.session = self.settings.session.ttl(ttl);
        self
    }

    /// Describes this worker to operators.
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.settings.session = self.settings.session.owner(owner);
        self
    }

    /// How many runs a worker executes at a time; paused and stuck runs don't count. 256 by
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

    /// How long [`Worker::stop`] lets running steps continue. 5 s by default.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.settings.grace = grace;
        self
    }

    /// How many ended runs the cluster remembers. 100 000 by default.
    pub fn keep(mut self, runs: u64) -> Self {
        self.settings.keep.runs = runs;
        self
    }

    /// How long the cluster remembers an ended run.
    pub fn keep_for(mut self, age: Duration) -> Self {
        self.settings.keep.age = Some(age);
        self
    }

    /// How many bytes of the cluster's state the ended runs may use. The default is a quarter of
    /// the state's size limit.
    pub fn keep_bytes(mut self, bytes: u64) -> Self {
        self.settings.keep.bytes = Some(bytes);
        self
    }

    /// Calls `observer` for each event of this worker, for metrics and spans. `observer` must not
    /// block.
    pub fn observe(mut self, observer: impl Fn(Report<'_>) + Send + Sync + 'static) -> Self {
        self.settings.observer = Some(Observer(Arc::new(observer)));
        self
    }

    /// Checks the definition, without a cluster.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid), which names the first mistake in the definition.
    pub fn check(&self) -> Result<()> {
        self.settings.check()
    }

    /// Starts a worker in the background, and waits until it has joined the saga's other workers.
    ///
    /// # Errors
    /// As [`Saga::check`]; [`Error::Conflict`](crate::Error::Conflict) if this version number was
    /// first used with `define` and is now used with `with_results`, or the reverse;
    /// [`Error::Client`](crate::Error::Client) if the cluster is unreachable or refuses the worker.
    /// Once started, the worker keeps retrying during outages.
    pub async fn work(&self, client: &Client, context: Arc<C>) -> Result<Worker> {
        self.check()?;
        Worker::start(client, self.settings.clone(), Box::new(Bound { context, calls: self.calls.clone() })).await
    }

    /// Starts a run, or returns the existing run with this id. See [`Runs::start`].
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

struct Bound<C> {
    context: Arc<C>,
    calls: Vec<Arc<Calls<C>>>,
}

impl<C: Send + Sync> Steps for Bound<C> {
    fn call(&self, index: usize, step: Step, data: &RawValue) -> Option<serde_json::Result<Attempt>> {
        let Calls { run, undo } = &*self.calls[index];
        let call = if step.is_undo() { undo } else { run };
        call.as_ref().map(|call| call(self.context.clone(), step, data))
    }
}
