//! A job that a fleet runs once: three machines call at the same time, and only one does the work.
//!
//! `cargo run -p ringfence-client --example once`

mod shared;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ringfence_client::{Client, OnceTurn, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let client = Client::connect(shared::endpoints()).await?;
    // Each run needs a unique name. A nightly job would use the date.
    let second = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let name = format!("examples/once/{second}");
    let machines = ["Ann", "Ben", "Cleo"].map(|who| tokio::spawn(call(client.clone(), name.clone(), who)));
    for machine in machines {
        machine.await.expect("a machine panicked")?;
    }
    Ok(())
}

async fn call(client: Client, name: String, who: &'static str) -> Result<()> {
    let once = client.once(&name).keep(Duration::from_secs(60));
    let guard = client.lock(&name).owner(who).acquire().await?;
    match once.begin(&guard).await? {
        OnceTurn::Finished(run) => println!("{who}: {} has done it", run.by),
        OnceTurn::Ours(run) => {
            println!("{who}: does it, with token {}", guard.token());
            tokio::select! {
                () = tokio::time::sleep(Duration::from_millis(200)) => run.finish().await?,
                // Dropping the unfinished run lets the next caller take over.
                loss = guard.lost() => println!("{who}: lost its turn ({loss:?}), stops at once"),
            }
        }
    }
    guard.release().await
}
