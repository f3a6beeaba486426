//! A leader's work: two candidates take turns. The first fails, resigns and keeps campaigning. The
//! second takes over with a greater token, and saves its count at the shutdown.
//!
//! `cargo run -p ringfence-client --example leader`

mod shared;

use std::time::Duration;

use ringfence_client::{Client, Term, WorkError};
use tokio::time::sleep;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), WorkError> {
    let election = Client::connect(shared::endpoints()).await?.election("examples/scheduler");
    // A service would pass `tokio::signal::ctrl_c()` to `until`.
    let candidate = || election.candidate().keep_going().until(sleep(Duration::from_secs(3)));
    let first = candidate().while_leading(fail);
    let second = async {
        sleep(Duration::from_millis(500)).await;
        candidate().while_leading(count).await
    };
    tokio::try_join!(first, second)?;
    Ok(())
}

async fn fail(term: Term) -> Result<(), WorkError> {
    println!("the first candidate leads, token {}, and fails", term.token());
    term.sleep(Duration::from_secs(1)).await?;
    Err("the database is down".into())
}

async fn count(term: Term) -> Result<(), WorkError> {
    println!("the second candidate leads, token {}", term.token());
    let mut count = 0;
    while term.sleep(Duration::from_millis(100)).await.is_ok() {
        count += 1;
    }
    term.kv().put("examples/count", count.to_string()).await?;
    println!("the second candidate has saved its count of {count}, and resigns");
    Ok(())
}
