//! Sends the requests of steps.

use std::collections::BTreeMap;

use http::header::{ACCEPT, CONTENT_TYPE, USER_AGENT};
use http::{Request, Uri};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use ringfence_client::Client;
use ringfence_patterns::{CallError, Error, Step, StepError, Upstream};

use super::Data;
use super::answer::{self, Setback};
use super::definition::{Call, Definition};
use super::target::Target;
use crate::outgoing::{HttpClient, full, uri};

/// Encoded in headers, as is everything beyond ASCII.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

type Report = dyn Fn(&Step, &Setback) + Send + Sync;
type Answer = Result<Option<Data>, Setback>;

/// The connections and the lists of instances that the steps of one saga share.
pub struct Caller {
    http: HttpClient,
    services: BTreeMap<String, Upstream>,
    report: Box<Report>,
}

impl Caller {
    /// Starts to follow the registered services that the definition names. `report` is called for
    /// each call that fails or is refused.
    pub fn new(
        client: &Client,
        definition: &Definition,
        report: impl Fn(&Step, &Setback) + Send + Sync + 'static,
    ) -> Self {
        let mut services = BTreeMap::new();
        for call in definition.steps.iter().flat_map(|step| step.undo.iter().chain([&step.run])) {
            if let Target::Service { name, .. } = &call.target {
                services.entry(name.clone()).or_insert_with(|| Upstream::to(client, name).start());
            }
        }
        Self { http: HttpClient::new(), services, report: Box::new(report) }
    }

    /// Waits until it has each service's list of instances, which may be empty.
    ///
    /// # Errors
    /// If the cluster is unreachable, or the role may not read a list.
    pub async fn ready(&self) -> Result<(), Error> {
        futures::future::try_join_all(self.services.values().map(Upstream::ready)).await.map(drop)
    }

    /// Makes one attempt, and returns the run's new data if the service sent any.
    pub(super) async fn post(&self, call: &Call, step: &Step, data: &Data) -> Result<Option<Data>, StepError> {
        let answer = match &call.target {
            Target::Url(url) => self.post_to_url(url.clone(), call, step, data).await,
            Target::Service { name, path } => self.post_to_service(name, path.as_str(), call, step, data).await,
        };
        let setback = match answer {
            Ok(data) => return Ok(data),
            Err(Setback::Failed(why)) => Setback::Failed(format!("{} {why}", call.target)),
            Err(refused) => refused,
        };
        (self.report)(step, &setback);
        Err(match setback {
            Setback::Refused(why) => StepError::refused(why),
            Setback::Failed(why) => StepError::retry(why),
        })
    }

    async fn post_to_service(&self, name: &str, path: &str, call: &Call, step: &Step, data: &Data) -> Answer {
        let upstream = self.services.get(name).ok_or_else(|| not_called("the caller is for another definition"))?;
        let called = upstream.call(|address| async move {
            let url = uri(&address, path).map_err(|error| format!("has a bad address: {error}"))?;
            match self.post_to_url(url, call, step, data).await {
                Err(Setback::Failed(why)) => Err(why),
                // An instance that refuses a step is healthy.
                answer => Ok(answer),
            }
        });
        match called.await {
            Ok(answer) => answer,
            Err(CallError::Failed(why)) => Err(Setback::Failed(why)),
            Err(other) => Err(not_called(other)),
        }
    }

    async fn post_to_url(&self, url: Uri, call: &Call, step: &Step, data: &Data) -> Answer {
        let mut request = Request::post(url)
            .header(CONTENT_TYPE, "application/json")
            .header(ACCEPT, "application/json, */*;q=0.5")
            .header(USER_AGENT, concat!("ringfence/", env!("CARGO_PKG_VERSION")))
            .header("idempotency-key", step.key())
            .header("ringfence-run", utf8_percent_encode(step.id(), ENCODED).to_string())
            .header("ringfence-token", step.token())
            .header("traceparent", step.traceparent());
        if step.is_undo() {
            request = request.header("ringfence-undoes", step.effect_key());
        }
        let mut request = request.body(full(data.get().to_owned())).map_err(not_called)?;
        request.headers_mut().extend(call.headers.clone());
        let exchange = async {
            let response =
                self.http.send(request).await.map_err(|error| Setback::Failed(format!("failed: {error}")))?;
            answer::read(response, step.is_undo()).await
        };
        let late = |_| Err(Setback::Failed(format!("did not answer within {:?}", call.within)));
        tokio::time::timeout(call.within, exchange).await.unwrap_or_else(late)
    }
}

fn not_called(why: impl std::fmt::Display) -> Setback {
    Setback::Failed(format!("was not called: {why}"))
}
