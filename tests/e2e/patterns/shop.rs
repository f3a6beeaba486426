//! Fake services for the saga tests. They record each call, and misbehave when a test asks them to.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use ringfence_client::Client;
use ringfence_harness::{
    TestCluster,
    wait::{until, within},
};
use ringfence_patterns::{Outcome, RunInfo, Runs, Saga, Step, StepError, Stuck, Worker, current_traceparent};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

pub const STEPS: [&str; 3] = ["reserve", "charge", "ship"];

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Order {
    /// Each step appends its name here.
    pub notes: Vec<String>,
}

#[derive(Clone, Copy)]
pub enum Fault {
    Refuse,
    Fail,
    Panic,
    Hang,
    /// The step signals the test to kill the worker.
    Kill,
    Grow,
}

#[derive(Default)]
pub struct Shop {
    calls: Mutex<Vec<Step>>,
    faults: Mutex<BTreeMap<String, Fault>>,
    pub kill: Notify,
}

impl Shop {
    async fn serve(self: Arc<Self>, step: Step, mut order: Order) -> Result<Order, StepError> {
        assert_eq!(current_traceparent().as_deref(), Some(step.traceparent()));
        let fault = self.faults.lock().unwrap().get(step.key()).copied();
        self.calls.lock().unwrap().push(step.clone());
        match fault {
            None => order.notes.push(step.name().to_owned()),
            Some(Fault::Refuse) => return Err(StepError::refused("no money")),
            Some(Fault::Fail) => Err(std::io::Error::other("404 Not Found"))?,
            Some(Fault::Panic) => panic!("on purpose"),
            Some(Fault::Hang) => pending().await,
            Some(Fault::Kill) => {
                self.kill.notify_one();
                pending().await
            }
            Some(Fault::Grow) => order.notes.push("x".repeat(2000)),
        }
        Ok(order)
    }

    async fn undo(self: Arc<Self>, step: Step, order: Order) -> Result<(), StepError> {
        self.serve(step, order).await.map(drop)
    }
}

pub fn saga(version: u32, steps: &[&str]) -> Saga<Shop, Order> {
    let saga = Saga::define("shop/order", version).ttl(Duration::from_secs(30));
    steps.iter().fold(saga, |saga, name| match *name {
        "ship" => saga.last(name, Shop::serve),
        _ => saga.step(name, Shop::serve, Shop::undo),
    })
}

pub fn done(notes: &[&str]) -> Outcome<Order> {
    Outcome::Done(Order { notes: notes.iter().map(ToString::to_string).collect() })
}

pub fn undone(step: &str, why: &str) -> Outcome<Order> {
    Outcome::Undone { step: step.to_owned(), why: why.to_owned() }
}

/// A test cluster with a client and the fake shop services.
pub struct Scene {
    pub cluster: TestCluster,
    pub client: Client,
    pub runs: Runs,
    pub shop: Arc<Shop>,
}

impl Scene {
    pub async fn new() -> Self {
        Self::of(TestCluster::start(1).await).await
    }

    pub async fn of(cluster: TestCluster) -> Self {
        let client = cluster.client().await;
        Self { runs: Runs::of(&client, "shop/order").unwrap(), cluster, client, shop: Arc::default() }
    }

    pub async fn work(&self, saga: Saga<Shop, Order>) -> Worker {
        saga.work(&self.client, self.shop.clone()).await.unwrap()
    }

    pub fn fault(&self, id: &str, step: &str, fault: Fault) {
        self.shop.faults.lock().unwrap().insert(format!("shop/order/{id}/{step}"), fault);
    }

    pub fn mend(&self) {
        self.shop.faults.lock().unwrap().clear();
    }

    pub async fn start(&self, id: &str) {
        self.runs.start(id, &Order::default()).await.unwrap();
    }

    /// Starts a run, and waits until the run has hit this fault.
    pub async fn start_into(&self, id: &str, step: &str, fault: Fault) {
        self.fault(id, step, fault);
        self.start(id).await;
        until("the step to be called", async || self.path(id).contains(step).then_some(()).ok_or(id)).await;
    }

    /// Writes a record as a program in another language would.
    pub async fn put(&self, record: &str, value: impl AsRef<[u8]>) {
        self.client.kv().put(format!("shop/order~saga/{record}"), value).await.unwrap();
    }

    pub async fn outcome(&self, id: &str) -> Outcome<Order> {
        within(&format!("the end of {id}"), self.runs.run(id).outcome()).await.unwrap()
    }

    pub async fn stuck(&self, id: &str, stuck: Stuck, cause: &str) -> RunInfo {
        let is_it = |run: &&RunInfo| {
            let has_cause = run.error.as_ref().is_some_and(|error| error.contains(cause));
            run.id == id && run.version.is_some() && run.stuck == Some(stuck) && has_cause
        };
        until(&format!("{id} to be stuck by {cause}"), async || {
            let open = self.runs.open().await.unwrap();
            open.iter().find(is_it).cloned().ok_or(open)
        })
        .await
    }

    pub async fn none_open(&self) {
        until("all runs to end", async || self.runs.open().await.unwrap().pop().map_or(Ok(()), Err)).await;
    }

    pub fn calls(&self, id: &str) -> Vec<Step> {
        self.shop.calls.lock().unwrap().iter().filter(|step| step.id() == id).cloned().collect()
    }

    /// Returns the last segment of each idempotency key that the run's steps were called with.
    /// Retries are left out.
    pub fn path(&self, id: &str) -> String {
        let calls = self.calls(id);
        let mut keys: Vec<_> = calls.iter().filter_map(|step| step.key().rsplit('/').next()).collect();
        keys.dedup();
        keys.join(" ")
    }
}
