//! An exclusive lock: two workers take turns, and each turn has a greater token.
//!
//! `cargo run -p ringfence-client --example lock`

mod shared;

use std::time::Duration;

use ringfence_client::{Client, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let client = Client::connect(shared::endpoints()).await?;
    let ann = tokio::spawn(work(client.clone(), "Ann"));
    let ben = tokio::spawn(work(client, "Ben"));
    let (ann, ben) = (ann.await, ben.await);
    ann.expect("Ann's task panicked")?;
    ben.expect("Ben's task panicked")
}

async fn work(client: Client, who: &'static str) -> Result<()> {
    for turn in 1..=3 {
        let lock = client.lock("examples/lock").owner(who).wait(Duration::from_secs(30));
        // `run` releases the lock afterwards, and drops the work at once if the lock is lost.
        lock.run(|lock| async move {
            println!("{who}, turn {turn}: holds the lock with token {}", lock.token());
            lock.sleep(Duration::from_millis(200)).await
        })
        .await?;
    }
    Ok(())
}
