//! A candidate of `election.py`, in Rust.

use std::{
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use ringfence_client::{Client, LeaderLatch, OnceTurn, Token};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::sleep,
};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const TTL: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(500);

pub async fn run(database: &str) -> Outcome {
    let mut stop = signal(SignalKind::terminate())?;
    let client = Client::from_environment()?;
    let latch = client.latch("boss").value("rust").ttl(TTL).start();
    tokio::select! {
        _ = stop.recv() => {}
        () = schedule(&client) => {}
        ended = lead(&latch, database) => ended?,
    }
    drop(latch);
    client.flush().await;
    Ok(())
}

pub async fn term_ends(latch: &LeaderLatch, token: Token) {
    let mut changes = latch.changes();
    while changes.next().await.is_some() && latch.token() == Some(token) {}
}

fn micros() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros()
}

fn step(what: &str, words: &str, is_held: impl Fn() -> bool) -> Outcome {
    let before = micros();
    if !is_held() {
        return Err("the lock was lost".into());
    }
    println!("{words} {before} {}", micros());
    if Path::new(&std::env::var("FAILING")?).exists() { Err(format!("the {what} failed").into()) } else { Ok(()) }
}

async fn lead(latch: &LeaderLatch, database: &str) -> Outcome {
    loop {
        let token = latch.wait_for_leadership().await?;
        tokio::select! {
            () = term_ends(latch, token) => {}
            Err(error) = work(latch, token, database) => {
                println!("failed: {error}");
                let _ = latch.step_down().await;
                sleep(PAUSE).await;
            }
        }
    }
}

async fn work(latch: &LeaderLatch, token: Token, address: &str) -> Outcome {
    let (database, connection) = tokio_postgres::connect(address, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    // One batch is one transaction.
    let write = format!("SELECT ringfence_fence('boss', {token}); INSERT INTO ledger (token) VALUES ({token})");
    loop {
        step("work", &format!("leads {token}"), || latch.token() == Some(token))?;
        database.batch_execute(&write).await?;
        sleep(Duration::from_millis(20)).await;
    }
}

async fn schedule(client: &Client) {
    loop {
        let period = micros() / 2_000_000;
        match call_once(client, period).await {
            Ok(ran) => println!("done {period} {ran} {}", micros()),
            Err(error) => println!("failed: {error}"),
        }
        sleep(PAUSE).await;
    }
}

async fn call_once(client: &Client, period: u128) -> Outcome<bool> {
    let once = client.once(format!("period/{period}"));
    let guard = client.lock(once.name()).ttl(TTL).acquire().await?;
    let OnceTurn::Ours(run) = once.begin(&guard).await? else { return Ok(false) };
    for _ in 0..10 {
        step("job", &format!("runs {period} {}", guard.token()), || guard.is_valid())?;
        sleep(Duration::from_millis(100)).await;
    }
    run.finish().await?;
    Ok(true)
}
