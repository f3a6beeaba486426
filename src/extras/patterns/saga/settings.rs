//! A saga's definition as the worker needs it, without the application's types.

use std::time::Duration;

use futures::future::BoxFuture;
use ringfence_client::SessionOptions;
use serde_json::value::RawValue;

use super::{
    input::{DATA_BYTES_MAX, Data},
    keys::Keys,
    report::Observer,
    step::{Step, StepError},
};
use crate::{
    error::{Error, Result},
    names::{check_id, check_name},
};

/// Maximum number of steps in a saga. There is a limit because each stored record of a run lists
/// all steps.
const STEPS_MAX: usize = 64;
/// Maximum length of a step's name. It is small because every record of a run lists all steps.
pub(super) const STEP_NAME_BYTES_MAX: usize = 64;

/// The future of one attempt. An attempt at a step returns data, and an attempt at an undo returns
/// `None`.
pub(super) type Attempt = BoxFuture<'static, Result<Option<Data>, StepError>>;

/// The application's steps together with their context, with the types erased.
pub(super) trait Steps: Send + Sync {
    /// Calls the step at `index`, or its undo. Returns `None` if there is no function to call, and
    /// an error if `data` doesn't fit the step's type.
    fn call(&self, index: usize, step: Step, data: &RawValue) -> Option<serde_json::Result<Attempt>>;
}

/// The action to take when a run's signal doesn't arrive in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnTimeout {
    /// The worker undoes the earlier steps.
    Undo,
    /// The run continues, and the step's result is `null`.
    Continue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StepKind {
    Call,
    /// A call that must be the saga's last step.
    Last,
    Pause(Duration),
    Signal(Option<(Duration, OnTimeout)>),
}

/// How a step is undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Undo {
    None,
    /// The undo finds the effect by its key, or by the run's data.
    ByKey,
    /// The undo needs the step's result.
    ByResult,
}

#[derive(Clone, Debug)]
pub(super) struct StepSettings {
    pub(super) name: String,
    pub(super) kind: StepKind,
    pub(super) undo: Undo,
    pub(super) within: Duration,
    pub(super) deadline: Option<Duration>,
}

/// Retention limits for runs that have ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Keep {
    pub(super) runs: u64,
    pub(super) age: Option<Duration>,
    /// `None` means a quarter of the cluster's state limit.
    pub(super) bytes: Option<u64>,
}

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) keys: Keys,
    pub(super) version: u32,
    /// Whether the saga uses record format 2, in which a run keeps its input and every step's
    /// result, and can wait.
    pub(super) has_results: bool,
    pub(super) steps: Vec<StepSettings>,
    pub(super) check_data: fn(&RawValue) -> serde_json::Result<()>,
    pub(super) session: SessionOptions,
    pub(super) room: usize,
    pub(super) at_once: usize,
    pub(super) pause_max: Duration,
    pub(super) grace: Duration,
    pub(super) keep: Keep,
    pub(super) observer: Option<Observer>,
    /// The defaults for steps that are added later.
    pub(super) within: Duration,
    pub(super) deadline: Option<Duration>,
}

impl Settings {
    pub(super) fn step_names(&self) -> impl Iterator<Item = &String> {
        self.steps.iter().map(|step| &step.name)
    }

    /// The names of the steps that wait for a signal.
    pub(super) fn signals(&self) -> impl Iterator<Item = &String> {
        self.steps.iter().filter(|step| matches!(step.kind, StepKind::Signal(_))).map(|step| &step.name)
    }

    pub(super) fn check(&self) -> Result<()> {
        let Self { keys, steps, room, at_once, pause_max, keep, .. } = self;
        let require = |holds: bool, message: String| if holds { Ok(()) } else { Err(Error::invalid(message)) };
        check_name(&keys.name)?;
        let count = steps.len();
        require((1..=STEPS_MAX).contains(&count), format!("a saga has 1 to {STEPS_MAX} steps, not {count}"))?;
        for (index, StepSettings { name, kind, within, deadline, .. }) in steps.iter().enumerate() {
            let too_long = format!("step {} has a name of more than {STEP_NAME_BYTES_MAX} bytes", index + 1);
            require(name.len() <= STEP_NAME_BYTES_MAX, too_long)?;
            check_id("step name", name)?;
            require(steps[..index].iter().all(|step| step.name != *name), format!("two steps are called {name:?}"))?;
            require(!within.is_zero(), format!("`within` of the step {name:?} must be more than 0"))?;
            let is_misplaced = *kind == StepKind::Last && index + 1 < count;
            require(!is_misplaced, format!("a step follows {name:?}, which can't be undone"))?;
            let is_plain = matches!(kind, StepKind::Call | StepKind::Last) && deadline.is_none();
            let needs = format!("the step {name:?} waits or has a deadline, so define the saga with `with_results`");
            require(is_plain || self.has_results, needs)?;
        }
        require(*room <= DATA_BYTES_MAX, format!("`room` is at most {DATA_BYTES_MAX} bytes, not {room}"))?;
        require((1..=1_000_000).contains(at_once), format!("`at_once` must be 1 to 1000000, not {at_once}"))?;
        require(!pause_max.is_zero(), "`pause_max` must be more than 0".to_owned())?;
        require(keep.age != Some(Duration::ZERO), "`keep_for` must be more than 0".to_owned())?;
        require(keep.bytes != Some(0), "`keep_bytes` must be more than 0".to_owned())?;
        require(keep.runs > 0, "`keep` must be more than 0".to_owned())
    }
}
