//! A shop's day over HTTP, with random cancellations, bulk retries, two deploys and a killed
//! leader. Afterwards the services' own books must balance. `ORDERS` sets the number of orders.
//!
//! The services remember keys, but their undos leave no mark against a late call. So an undo that
//! overtakes its step shows in the books.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{StreamExt as _, stream};
use rand::{random_range, random_ratio};
use ringfence_harness::{
    TestCluster,
    wait::{PATIENCE, until, within},
};
use ringfence_patterns::{Asked, Error, Outcome, Runs};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::{sleep, timeout},
};

use super::sagas_over_http::{NAME, Shop};
use crate::common::{listen, terminate};

const ORDERS_DEFAULT: usize = 100;
const STEPS: &str = "step = [
  { name = 'reserve', run = '${AT}/do/stock/{run.id}', undo = '${AT}/undo/stock/{run.id}', undo_done = [404] },
  { name = 'charge', run = '${AT}/do/bank/{run.id}', undo = '${AT}/undo/bank/{result.id}', refused = [402], deadline = '2m' },
  { name = 'ship', run = '${AT}/do/post/{run.id}', refused = [402], deadline = '2m' },
]";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Entry {
    Working,
    Done,
    Refused,
    Reversed,
}

/// The entries of all services, by `SERVICE/ORDER`.
#[derive(Default)]
struct Books(Mutex<BTreeMap<String, Entry>>);

impl Books {
    fn get(&self, key: &str) -> Option<Entry> {
        self.0.lock().unwrap().get(key).copied()
    }

    /// Begins the work unless the key is known. The work goes on if the caller hangs up.
    fn begin(self: &Arc<Self>, key: &str) {
        self.0.lock().unwrap().entry(key.to_owned()).or_insert_with(|| {
            let (books, key) = (self.clone(), key.to_owned());
            tokio::spawn(async move {
                sleep(Duration::from_millis(random_range(0..700))).await;
                let is_refused = !key.starts_with("stock") && random_ratio(1, 20);
                books.0.lock().unwrap().insert(key, if is_refused { Entry::Refused } else { Entry::Done });
            });
            Entry::Working
        });
    }

    /// Returns the answer's status and headers, or `None` to break the connection.
    async fn answer(self: &Arc<Self>, verb: &str, key: &str) -> Option<String> {
        if random_ratio(1, 12) {
            return Some("503 Busy\r\nRetry-After: 1".to_owned());
        }
        if verb == "undo" {
            let mut books = self.0.lock().unwrap();
            let entry = books.get_mut(key).filter(|entry| matches!(entry, Entry::Done | Entry::Reversed));
            return Some(entry.map(|entry| *entry = Entry::Reversed).map_or("404 Not Found", |()| "200 OK").to_owned());
        }
        self.begin(key);
        if random_ratio(1, 15) {
            return None;
        }
        let is_job = verb == "poll" || random_ratio(1, 4);
        while self.get(key) == Some(Entry::Working) {
            if is_job {
                return Some(format!("202 Accepted\r\nLocation: /poll/{key}\r\nRetry-After: 0"));
            }
            sleep(Duration::from_millis(50)).await;
        }
        Some(if self.get(key) == Some(Entry::Refused) { "402 No" } else { "200 OK" }.to_owned())
    }

    async fn serve(self: Arc<Self>, stream: TcpStream) -> Option<u64> {
        let (mut stream, mut line) = (BufReader::new(stream), String::new());
        stream.read_line(&mut line).await.ok()?;
        let (verb, key) = line.split(' ').nth(1)?.strip_prefix('/')?.split_once('/')?;
        let (status, body) = (self.answer(verb, key).await?, format!(r#"{{"id":{}}}"#, key.split_once('/')?.1));
        let answer = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(answer.as_bytes()).await.ok()?;
        // Closing with an unread request would reset the connection.
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.ok()
    }
}

/// Places an order, perhaps cancels it, and returns whether it ended as done.
async fn order(runs: &Runs, id: &str) -> bool {
    let run = until("the order to be placed", async || runs.start(id, &Value::Null).await).await;
    let mut cancellation = None;
    if random_ratio(1, 3) {
        sleep(Duration::from_millis(random_range(0..1500))).await;
        let cancel = async || match runs.undo(id).await {
            Err(Error::Conflict { .. }) => Ok(None),
            asked => asked.map(Some),
        };
        cancellation = until("the cancellation", cancel).await;
    }
    let outcome = until("the outcome", async || match timeout(PATIENCE / 4, run.outcome()).await {
        Ok(Ok(outcome)) => Ok(outcome),
        _ => Err(runs.get(id).await),
    })
    .await;
    match &outcome {
        Outcome::Done(_) => assert_ne!(cancellation, Some(Asked::Applied), "{id} lost its cancellation"),
        Outcome::Undone { why, .. } => assert!(why.contains("402") || why.contains("operator"), "{id}: {why}"),
    }
    matches!(outcome, Outcome::Done(_))
}

#[tokio::test]
async fn each_order_is_paid_and_shipped_or_neither() {
    let orders =
        std::env::var("ORDERS").map_or(ORDERS_DEFAULT, |text| text.trim().parse().expect("ORDERS is a number"));
    let file = |version: u32| format!("format = 2\nname = '{NAME}'\nversion = {version}\n{STEPS}");
    let cluster = TestCluster::of(TestCluster::steady(3).setting("heartbeat_ms", 500)).await;
    let (shop, books) = (Shop::of(cluster, &file(1)).await, Arc::new(Books::default()));
    let ((listener, address), serving) = (listen().await, books.clone());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serving.clone().serve(stream));
        }
    });
    let fleet = || [(); 2].map(|()| shop.worker(&format!("http://{address}"), "15s").spawn().unwrap());
    let (runs, ended) = (Runs::of(&shop.cluster.client().await, NAME).unwrap(), Cell::new(0));
    let customers = stream::iter(0..orders).map(async |id| order(&runs, &id.to_string()).await.then_some(id));
    let customers = customers.buffer_unordered((orders / 4).clamp(1, 100)).inspect(|_| ended.set(ended.get() + 1));
    let mishaps = async {
        let mut workers = fleet();
        for (fifths, version) in [(1, Some(1)), (2, None), (3, Some(2))] {
            while ended.get() < orders * fifths / 5 {
                sleep(Duration::from_millis(20)).await;
            }
            let Some(version) = version else {
                shop.cluster.node(shop.cluster.leader().await).kill().await.unwrap();
                continue;
            };
            shop.save(&file(version));
            for mut old in std::mem::replace(&mut workers, fleet()) {
                terminate(&old);
                within("the old worker to end", old.wait()).await.unwrap();
            }
        }
        workers
    };
    let operator = async {
        let mut retried = 0;
        while ended.get() < orders {
            // The command may fail while there is no leader.
            let output = shop.cli.run(&["saga", "retry", NAME, "--all"]).await;
            retried += String::from_utf8_lossy(&output.stdout).matches("was applied").count();
            sleep(Duration::from_millis(500)).await;
        }
        retried
    };
    let (done, _workers, retried) = tokio::join!(customers.collect::<Vec<_>>(), mishaps, operator);

    let done: BTreeSet<_> = done.into_iter().flatten().collect();
    for id in 0..orders {
        let entries = ["stock", "bank", "post"].map(|service| books.get(&format!("{service}/{id}")));
        let is_right = |entry: &Option<Entry>| {
            *entry != Some(Entry::Working) && (*entry == Some(Entry::Done)) == done.contains(&id)
        };
        assert!(entries.iter().all(is_right), "{entries:?}: {:#?}", runs.get(&id.to_string()).await);
    }
    let reversed = books.0.lock().unwrap().values().filter(|entry| **entry == Entry::Reversed).count();
    println!("{} of {orders} orders were paid and shipped; {reversed} effects reversed, {retried} retries", done.len());
    assert!(!done.is_empty() && reversed > 0, "too few orders to show anything");
}
