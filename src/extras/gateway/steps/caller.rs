//! Sends the HTTP requests of a saga's steps.

use std::collections::BTreeMap;
use std::time::Duration;

use http::header::{ACCEPT, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use ringfence_client::Client;
use ringfence_patterns::{Breaker, CallError, Error, Service, Step, StepError, Upstream};

use super::answer::{self, Progress, Setback};
use super::definition::{Call, Definition, Format};
use super::secrets::{Secrets, seals};
use super::target::{Origin, resolve};
use super::template::{Data, Values, find};
use crate::outgoing::{HttpClient, HttpError, full, uri};

/// The ASCII characters that are percent-encoded in headers. Non-ASCII characters are always
/// encoded.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

type Report = dyn Fn(&Step, &Setback) + Send + Sync;
type Answer = Result<Progress, Setback>;

/// The connections and the lists of instances that the steps of one saga share.
pub struct Caller {
    client: Client,
    secrets: Secrets,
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
    /// The instance of a registered service that has accepted the work.
    instance: Option<String>,
    /// Whether the request may have reached the service.
    is_sent: bool,
    status: Option<StatusCode>,
    /// The pause that the response's `Retry-After` asked for.
    pause: Option<Duration>,
}

impl Exchange<'_> {
    /// Tells the saga what a failed request may have done.
    fn failure(&self, why: String) -> StepError {
        match self.status.map(|status| status.as_u16()) {
            _ if !self.is_sent => StepError::without_effect(why),
            // A proxy sends 502 and 504 without knowing what the service does.
            None | Some(200..=299 | 502 | 504) => StepError::unanswered(why),
            // 409 often means that an earlier request had the same key.
            Some(400..=408 | 410..=499) => StepError::without_effect(why),
            Some(_) => StepError::retry(why),
        }
    }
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
        Self {
            client: client.clone(),
            secrets: definition.secrets.clone(),
            http: HttpClient::new(),
            services,
            report: Box::new(report),
        }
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
        if step.was_refused() && call.needs_result_of(step.name()) {
            // Skip the undo: it needs the step's result, and there is none because the service
            // refused the step.
            return Ok(None);
        }
        // The note is `PATH#INSTANCE`, and either part may be missing.
        let note = step.pending().unwrap_or_default();
        let (path, instance) = note.split_once('#').map_or((note, None), |(path, at)| (path, Some(at.to_owned())));
        let poll = Some(path).filter(|path| !path.is_empty());
        let mut exchange = Exchange { call, step, poll, instance, is_sent: false, status: None, pause: None };
        let error = match self.send(&mut exchange, data).await {
            Ok(Progress::Done(result)) => return Ok(result.map(|result| self.secrets.seal(result, step.id()))),
            // Without a path to poll, the next attempt repeats the request.
            Ok(Progress::Pending(next)) => {
                let path = next.map_or_else(|| path.to_owned(), |next| self.secrets.mask(&next));
                StepError::pending(exchange.instance.iter().fold(path, |path, at| format!("{path}#{at}")))
            }
            Err(Setback::Refused(why)) => {
                (self.report)(step, &Setback::Refused(why.clone()));
                StepError::refused(why)
            }
            Err(Setback::Failed(why)) => {
                let poll = if exchange.poll.is_some() { "accepted the call; its Location " } else { "" };
                let why = format!("{} {poll}{why}", call.target);
                (self.report)(step, &Setback::Failed(why.clone()));
                exchange.failure(why)
            }
        };
        Err(exchange.pause.into_iter().fold(error, StepError::after))
    }

    async fn send(&self, exchange: &mut Exchange<'_>, data: &Data) -> Answer {
        let (path, body) = match exchange.poll {
            Some(path) => {
                let path = self.secrets.unmask(path);
                (path.ok_or_else(|| not_called("it has a variable that the file no longer uses"))?, None)
            }
            None => {
                let unsealed = self.secrets.unseal(data, exchange.step.id());
                fill_in(exchange.call, exchange.step, unsealed.as_ref().unwrap_or(data)).map_err(not_called)?
            }
        };
        let name = match &exchange.call.target.origin {
            Origin::Url(origin) => return self.send_to(origin, &path, body, exchange).await,
            Origin::Service(name) => name,
        };
        let upstream = self.services.get(name).ok_or_else(|| not_called("the caller is for another definition"))?;
        if let Some(address) = exchange.instance.clone()
            && upstream.breaker() != Breaker::ForcedOpen
            && self.is_registered(name, upstream, &address).await?
        {
            return self.send_to(&address, &path, body, exchange).await;
        }
        // If the accepting instance is gone, another one may know the job from a shared store.
        let is_stand_in = exchange.instance.is_some() && exchange.poll.is_some();
        let called = upstream.call(|address| async move {
            if !is_stand_in {
                exchange.instance = Some(address.to_string());
            }
            match self.send_to(&address, &path, body, exchange).await {
                Err(_) if is_stand_in && matches!(exchange.status, Some(StatusCode::NOT_FOUND | StatusCode::GONE)) => {
                    Ok(Err(Setback::Failed("is on an instance that has left, and another doesn't know it".to_owned())))
                }
                Err(Setback::Failed(why)) => Err(why),
                // A refusal is a valid answer, so it doesn't count as a failure of the instance.
                answer => Ok(answer),
            }
        });
        match called.await {
            Ok(answer) => answer,
            Err(CallError::Failed(why)) => Err(Setback::Failed(why)),
            Err(other) => Err(not_called(self.secrets.hide(&other.to_string()))),
        }
    }

    /// Whether an address still belongs to the service, if only to a draining instance. The step's
    /// headers must reach no other address.
    async fn is_registered(&self, name: &str, upstream: &Upstream, address: &str) -> Result<bool, Setback> {
        if upstream.addresses().iter().any(|ready| **ready == *address) {
            return Ok(true);
        }
        let all = Service::instances(&self.client, name).await;
        Ok(all.map_err(|why| not_called(self.secrets.hide(&why.to_string())))?.iter().any(|it| it.address == address))
    }

    async fn send_to(&self, address: &str, path: &str, body: Option<String>, exchange: &mut Exchange<'_>) -> Answer {
        let Exchange { call, step, poll, .. } = *exchange;
        // Discard the original error, which quotes the query string and so may reveal an API key.
        let url = uri(address, path).map_err(|_| not_called("the URL is invalid or too long"))?;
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
            exchange.is_sent = true;
            let response = self.http.send(request).await.map_err(|error| {
                exchange.is_sent = !matches!(error, HttpError::Connect(_));
                Setback::Failed(format!("failed: {}", self.secrets.hide(&error.to_string())))
            })?;
            let status = response.status();
            (exchange.status, exchange.pause) = (Some(status), answer::retry_after(response.headers()));
            match answer::read(response, call, step.is_undo(), poll.is_some(), &self.secrets).await? {
                // "There is nothing to undo" doesn't stop a job.
                Progress::Done(_) if step.cancels_job() && !status.is_success() => {
                    Err(Setback::Failed(format!("answered {status}, but the step's job may still finish")))
                }
                progress => Ok(progress),
            }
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

/// Fills in the templates of a call's path and body for one run.
fn fill_in(call: &Call, step: &Step, data: &Data) -> Result<(String, Option<String>), String> {
    let (values, result) = (Values { id: step.id(), key: step.key(), data }, || find(data, &["results", step.name()]));
    if step.is_undo() && call.needs_result_of(step.name()) && result().is_none() {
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
    let path = call.target.path(&values)?;
    // The default body has all results, needed or not. A rotated key must not stop such calls.
    let named = body.as_deref().filter(|_| call.body.is_some()).unwrap_or_default();
    let results = find(data, &["results"]).map_or("", |results| results.get());
    if let Some((name, _)) = seals(results).find(|(_, check)| path.contains(check) || named.contains(check)) {
        return Err(format!("it needs a result with an earlier value of ${{{name}}}; start a worker with that value"));
    }
    Ok((path, body))
}

fn not_called(why: impl std::fmt::Display) -> Setback {
    Setback::Failed(format!("was not called: {why}"))
}
