//! A leader latch: one of two candidates becomes the leader. When the leader closes its latch, the
//! other candidate takes over with a greater token. An observer sees the change.
//!
//! `cargo run -p ringfence-client --example leader_latch`

mod shared;

use std::time::Duration;

use ringfence_client::{Client, Result};

const NAME: &str = "examples/leader";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let client = Client::connect(shared::endpoints()).await?;
    let mut observer = client.election(NAME).observe();
    let printer = tokio::spawn(async move {
        while let Some(Ok(view)) = observer.next().await {
            match view.leader {
                Some(leader) => println!("  observer: {} leads", String::from_utf8_lossy(&leader.value)),
                None => println!("  observer: nobody leads"),
            }
        }
    });

    let first = client.latch(NAME).value("10.0.0.1:80").owner("first").ttl(Duration::from_secs(5)).start();
    let token = first.wait_for_leadership().await?;
    println!("the first candidate leads, token {token}");

    let second = client.latch(NAME).value("10.0.0.2:80").owner("second").ttl(Duration::from_secs(5)).start();
    while client.election(NAME).leader().await?.waiting == 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    println!("the second waits; leads: {}", second.has_leadership());

    first.proclaim("10.0.0.1:8080").await?;
    // Call `has_leadership` before every action that requires leadership. The check is local, and
    // it returns false before the cluster can elect another leader.
    assert!(first.has_leadership());
    first.close().await?;
    let token = second.wait_for_leadership().await?;
    println!("the first has gone: the second leads, token {token}");
    second.close().await?;
    tokio::time::sleep(Duration::from_millis(100)).await;
    printer.abort();
    Ok(())
}
