//! The route that sends signals to sagas: `/v1/signals/SAGA/RUN/STEP`. The patterns crate applies
//! the same rules in its `saga/signals.rs`.

use axum::http::{Method, StatusCode};
use bytes::Bytes;
use ringfence_core::{
    Compare, KeyVersion, Put, Relation, Span, Target,
    query::{Range, Select},
};
use ringfence_service::{Freshness, writes::If};
use schemars::JsonSchema;
use serde::{Serialize, de::IgnoredAny};

use super::{Answer, Ask, Route, ask::done, route::Gives};
use crate::{
    Problem,
    sagas::{MARK, Run, run_key, signal_key},
};

/// Maximum size of a signal's data, which becomes the step's result.
const DATA_BYTES_MAX: usize = 64 << 10;
/// Maximum number of attempts to write a signal while its saga run keeps changing. A busy run soon
/// waits or ends, so the limit is rarely reached.
const ATTEMPTS: usize = 100;

pub const ROUTES: &[Route] =
    &[Route::new(Method::POST, "/v1/signals/{signal}", Gives::json::<Signalled>(), |ask| Box::pin(send(ask)))
        .about("Sends a signal to a run of a saga. The path is SAGA/RUN/STEP. The step may wait already, or later.")
        .takes("The step's result as JSON, up to 64 KiB; null if empty.")];

/// The response when a signal is stored.
#[derive(Serialize, JsonSchema)]
struct Signalled {
    /// False if the run already had this signal. The earlier signal is then kept.
    new: bool,
}

async fn send(mut ask: Ask) -> Answer {
    let (body, path) = (ask.value().await?, String::from_utf8_lossy(&ask.name).into_owned());
    let [step, id, saga] = path.rsplitn(3, '/').collect::<Vec<_>>()[..] else {
        return Err(Problem::new(StatusCode::NOT_FOUND, "NO_SUCH_PATH", "write /v1/signals/SAGA/RUN/STEP"));
    };
    let key = Bytes::from(signal_key(saga, id, step));
    for _ in 0..ATTEMPTS {
        let run = open_run(&ask, saga, id, step).await?;
        let put = Put::new(key.clone(), data(&body)?);
        let unchanged = Compare::new(run.key, Relation::Equal, Target::ModRevision(run.mod_revision));
        let is_first = Compare::new(key.clone(), Relation::Equal, Target::Version(0));
        if ask.service.write(If(vec![unchanged, is_first], put), None).await?.is_some() {
            return done(&Signalled { new: true });
        }
        if get(&ask, key.clone()).await?.is_some() {
            return done(&Signalled { new: false });
        }
    }
    Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "RUN_BUSY", "the run keeps changing; send the signal again"))
}

async fn get(ask: &Ask, key: impl Into<Bytes>) -> Result<Option<KeyVersion>, Problem> {
    let range = Range::new(Select::Span(Span::Key(key.into())));
    Ok(ask.service.read_range(range, Freshness::Linearizable).await?.0.keys.into_iter().next())
}

/// Finds the key of a run that can still take this signal.
async fn open_run(ask: &Ask, saga: &str, id: &str, step: &str) -> Result<KeyVersion, Problem> {
    let conflict = |reason, state: &str| Problem::new(StatusCode::CONFLICT, reason, format!("the run {id:?} {state}"));
    let missing = |reason, detail: String| Problem::new(StatusCode::NOT_FOUND, reason, detail);
    // A saga run is stored first under `new/`, then under its own key while it is open, and finally
    // under `done/`. Read the keys in that order, so that a run that moves meanwhile isn't missed.
    let request = get(ask, format!("{saga}{MARK}new/{id}")).await?;
    let Some(stored) = get(ask, run_key(saga, id)).await? else {
        if get(ask, format!("{saga}{MARK}done/{id}")).await?.is_some() {
            return Err(conflict("RUN_ENDED", "has ended"));
        }
        let unknown = || missing("NO_SUCH_RUN", format!("the saga {saga:?} has no run {id:?}"));
        return request.filter(|_| !step.is_empty()).ok_or_else(unknown);
    };
    let run: Run =
        serde_json::from_slice(&stored.value).map_err(|_| conflict("UNREADABLE", "has an unreadable record"))?;
    if !run.signals.iter().any(|signal| signal == step) {
        let known = if run.signals.is_empty() { "none".to_owned() } else { run.signals.join(", ") };
        Err(missing("NO_SUCH_SIGNAL", format!("the run {id:?} has no signal {step:?}; it has: {known}")))
    } else if run.state != "running" {
        Err(conflict("SIGNAL_TOO_LATE", "is being undone"))
    } else if run.steps.iter().take(run.at).any(|passed| passed == step) {
        Err(conflict("SIGNAL_TOO_LATE", &format!("has passed the step {step:?}")))
    } else {
        Ok(stored)
    }
}

/// Validates a signal's JSON body. That must happen here, because the worker that reads the signal
/// later can't report an error to the sender.
fn data(body: &[u8]) -> Result<Bytes, Problem> {
    let text = ringfence_input::text(body).map_err(|why| Problem::invalid(format!("the body {why}")))?;
    let text = Some(text.trim()).filter(|text| !text.is_empty()).unwrap_or("null");
    if text.len() > DATA_BYTES_MAX {
        let detail = format!("the body has {} bytes, and the limit is {DATA_BYTES_MAX}", text.len());
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "REQUEST_TOO_LARGE", detail));
    }
    serde_json::from_str::<IgnoredAny>(text).map_err(|why| {
        let hint = ringfence_input::pasted(text).unwrap_or(r#"write it like {"by":"ada"}"#);
        Problem::invalid(format!("the body is not JSON: {why}; {hint}"))
    })?;
    Ok(Bytes::copy_from_slice(text.as_bytes()))
}
