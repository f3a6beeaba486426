//! Sends the HTTP requests of a saga's steps.

use std::collections::BTreeMap;
use std::time::Duration;

use http::header::{ACCEPT, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use ringfence_client::Client;
use ringfence_patterns::{CallError, Error, Step, StepError, Upstream};

use super::answer::{self, Progress, Setback};
use super::definition::{Call, Definition, Format};
use super::target::{Origin, resolve};
use super::template::{Data, Values, find};
use crate::outgoing::{HttpClient, full, uri};

/// The ASCII characters that are percent-encoded in headers. Non-ASCII characters are always
/// encoded.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

type Report = dyn Fn(&Step, &Setback) + Send + Sync;
type Answer = Result<Progress, Setback>;

/// The connections and the lists of instances that the steps of one saga share.
pub struct Caller {
    http: HttpClient,
    services: BTreeMap<String, Upstream>,
    report: Box<Report>,
}

/// One request and its answer.
struct Exchange<'a> {
    call: &'a Call,
    step: &'a Step,
    /// The path to poll, if the service has already accepted the work.
    poll: Option<&'a str>,
    /// The pause that the response's `Retry-After` asked for.
    pause: Option<Duration>,
}

impl Caller {
    /// Creates a caller, and starts to watch the registered services that the definition names.
    /// `report` is called for each call that fails or is refused.
    pub fn new(
        client: &Client,
        definition: &Definition,
        report: impl Fn(&Step, &Setback) + Send + Sync + 'static,
    ) -> Self {
        let mut services = BTreeMap::new();
        for call in definition.calls() {
            if let Origin::Service(name) = &call.target.origin {
                services.entry(name.clone()).or_insert_with(|| Upstream::to(client, name).start());
            }
        }
        Self { http: HttpClient::new(), services, report: Box::new(report) }
    }

    /// Waits until each service's list of instances is loaded. A list may be empty.
    ///
    /// # Errors
    /// If the cluster is unreachable, or the role may not read a list.
    pub async fn ready(&self) -> Result<(), Error> {
        futures::future::try_join_all(self.services.values().map(Upstream::ready)).await.map(drop)
    }

    /// Makes one attempt, and returns the step's result if the service sent one.
    pub(super) async fn attempt(&self, call: &Call, step: &Step, data: &Data) -> Result<Option<Data>, StepError> {
        if step.was_refused() && needs_own_result(call, step) {
            // Skip the undo: it needs the step's result, and there is none because the service
            // refused the step.
            return Ok(None);
        }
        let mut exchange = Exchange { call, step, poll: step.pending().filter(|path| !path.is_empty()), pause: None };
        let error = match self.send(&mut exchange, data).await {
            Ok(Progress::Done(result)) => return Ok(result),
            // Without a path to poll, the next attempt repeats the request.
            Ok(Progress::Pending(path)) => StepError::pending(path.as_deref().or(exchange.poll).unwrap_or_default()),
            Err(Setback::Refused(why)) => {
                (self.report)(step, &Setback::Refused(why.clone()));
                StepError::refused(why)
            }
            Err(Setback::Failed(why)) => {
                let poll = if exchange.poll.is_some() { "accepted the call; its Location " } else { "" };
                let why = format!("{} {poll}{why}", call.target);
                (self.report)(step, &Setback::Failed(why.clone()));
                StepError::retry(why)
            }
        };
        Err(exchange.pause.into_iter().fold(error, StepError::after))
    }

    async fn send(&self, exchange: &mut Exchange<'_>, data: &Data) -> Answer {
        let (path, body) = match exchange.poll {
            Some(path) => (path.to_owned(), None),
            None => fill_in(exchange.call, exchange.step, data).map_err(not_called)?,
        };
        let upstream = match &exchange.call.target.origin {
            Origin::Url(origin) => return self.send_to(origin, &path, body, exchange).await,
            Origin::Service(name) => self.services.get(name),
        };
        let upstream = upstream.ok_or_else(|| not_called("the caller is for another definition"))?;
        let called = upstream.call(|address| async move {
            match self.send_to(&address, &path, body, exchange).await {
                Err(Setback::Failed(why)) => Err(why),
                // A refusal is a valid answer, so it doesn't count as a failure of the instance.
                answer => Ok(answer),
            }
        });
        match called.await {
            Ok(answer) => answer,
            Err(CallError::Failed(why)) => Err(Setback::Failed(why)),
            Err(other) => Err(not_called(other)),
        }
    }

    async fn send_to(&self, address: &str, path: &str, body: Option<String>, exchange: &mut Exchange<'_>) -> Answer {
        let Exchange { call, step, poll, .. } = *exchange;
        // Discard the original error, which quotes the query string and so may reveal an API key.
        let url = uri(address, path).map_err(|_| not_called(format!("the URL at {address} is invalid or too long")))?;
        let mut request = Request::builder()
            .method(if poll.is_some() { Method::GET } else { call.method.clone() })
            .uri(url.clone())
            .header(ACCEPT, "application/json, */*;q=0.5")
            .header(USER_AGENT, concat!("ringfence/", env!("CARGO_PKG_VERSION")))
            .header("idempotency-key", step.key())
            .header("ringfence-run", utf8_percent_encode(step.id(), ENCODED).to_string())
            .header("ringfence-token", step.token())
            .header("traceparent", step.traceparent());
        if step.is_undo() {
            request = request.header("ringfence-undoes", step.effect_key());
        }
        let has_body = body.is_some();
        let mut request = request.body(full(body.unwrap_or_default())).map_err(not_called)?;
        let headers = request.headers_mut();
        headers.extend(call.headers.clone());
        if !has_body {
            headers.remove(CONTENT_TYPE);
        } else if !headers.contains_key(CONTENT_TYPE)
            || (call.body.is_none() && call.format == Format::Two && is_form(headers))
        {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        let answer = async {
            let response =
                self.http.send(request).await.map_err(|error| Setback::Failed(format!("failed: {error}")))?;
            exchange.pause = answer::retry_after(response.headers());
            answer::read(response, call, step.is_undo(), poll.is_some()).await
        };
        let late = |_| Err(Setback::Failed(format!("did not answer within {:?}", call.within)));
        match tokio::time::timeout(call.within, answer).await.unwrap_or_else(late)? {
            Progress::Pending(Some(location)) => match resolve(&url, &location) {
                Ok(path) => Ok(Progress::Pending(Some(path))),
                Err(why) => Err(Setback::Failed(format!("answered with a Location that {why}"))),
            },
            progress => Ok(progress),
        }
    }
}

pub(super) fn is_form(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    kind.to_ascii_lowercase().starts_with("application/x-www-form-urlencoded")
}

fn needs_own_result(call: &Call, step: &Step) -> bool {
    call.target.path.needs_result_of(step.name()) || call.body.iter().any(|body| body.needs_result_of(step.name()))
}

/// Fills in the templates of a call's path and body for one run.
fn fill_in(call: &Call, step: &Step, data: &Data) -> Result<(String, Option<String>), String> {
    let (values, result) = (Values { id: step.id(), key: step.key(), data }, || find(data, &["results", step.name()]));
    if step.is_undo() && needs_own_result(call, step) && result().is_none() {
        return Err("the undo needs the step's result, and there is none; check the service, then skip the undo".into());
    }
    let body = match &call.body {
        Some(body) if is_form(&call.headers) => Some(body.as_form(&values)?),
        Some(body) => Some(body.as_json(&values)?),
        None if matches!(call.method, Method::GET | Method::DELETE) => None,
        None if call.format == Format::Two && step.is_undo() => {
            let (others, result) = (data.get().strip_suffix('}').unwrap_or_default(), result());
            Some(format!("{others},\"result\":{}}}", result.map_or("null", |result| result.get())))
        }
        None => Some(data.get().to_owned()),
    };
    Ok((call.target.path(&values)?, body))
}

fn not_called(why: impl std::fmt::Display) -> Setback {
    Setback::Failed(format!("was not called: {why}"))
}
