//! A candidate of `election.py`, in Rust.

use std::{
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::FutureExt as _;
use ringfence_client::{CampaignError, Client, HeldLock, Loss, Term, WorkError, fence::Database};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::sleep,
};

type Outcome = Result<(), WorkError>;

const TTL: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(500);

pub async fn run(database: &str) -> Outcome {
    let mut terminate = signal(SignalKind::terminate())?;
    let stop = async move { terminate.recv().await }.shared();
    let client = Client::from_environment()?;
    let ttl = Duration::from_secs(std::env::var("TERM_TTL_S")?.parse()?);
    let candidate = || client.election("boss").candidate().value("rust").ttl(ttl).until(stop.clone());
    let lead = async {
        while let Err(error) = candidate().while_leading(|term| work(term, database)).await {
            let CampaignError::Work(error) = error else { return Err(error) };
            println!("failed: {error}");
            sleep(PAUSE).await;
        }
        Ok(())
    };
    tokio::select! {
        () = schedule(&client) => {}
        ended = lead => ended?,
    }
    client.flush().await;
    Ok(())
}

fn micros() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros()
}

fn step(what: &str, words: &str, lock: &HeldLock) -> Outcome {
    let before = micros();
    lock.check()?;
    println!("{words} {} {before} {}", lock.token(), micros());
    if Path::new(&std::env::var("FAILING")?).exists() { Err(format!("the {what} failed").into()) } else { Ok(()) }
}

async fn report_loss(term: Term) {
    if term.lost().await != Loss::Closed {
        println!("lost {}", term.token());
    }
}

async fn work(term: Term, address: &str) -> Outcome {
    tokio::spawn(report_loss(term.clone()));
    let (mut database, connection) = tokio_postgres::connect(address, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    loop {
        step("work", "leads", &term)?;
        let transaction = database.transaction().await?;
        term.fence_with(|sql| transaction.batch_execute(sql), Database::Postgres).await?;
        transaction.batch_execute(&format!("INSERT INTO ledger (token) VALUES ({})", term.token())).await?;
        transaction.commit().await?;
        term.sleep(Duration::from_millis(20)).await?;
    }
}

async fn schedule(client: &Client) {
    loop {
        let period = micros() / 2_000_000;
        let once = client.once(format!("period/{period}")).with_lock(|lock| lock.ttl(TTL));
        match once.run(|lock| job(lock, period)).await {
            Ok(ran) => println!("done {period} {} {}", ran.is_some(), micros()),
            Err(error) => println!("failed: {error}"),
        }
        sleep(PAUSE).await;
    }
}

async fn job(lock: HeldLock, period: u128) -> Outcome {
    for _ in 0..10 {
        step("job", &format!("runs {period}"), &lock)?;
        lock.sleep(Duration::from_millis(100)).await?;
    }
    Ok(())
}
