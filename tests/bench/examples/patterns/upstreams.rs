//! Measures the overhead of a call, how fast a breaker override reaches all callers, and the
//! combined call rate of all gateways while some of them start and stop.

use std::{
    hint::black_box,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use ringfence_client::Client;
use ringfence_harness::{
    cli::{Cli, next},
    http::ask,
    wait::within,
};
use ringfence_patterns::{Address, Breaker, Force, Upstream};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
    time::{sleep, timeout},
};

use crate::bench::Bench;

const RATE: f64 = 100.0;

pub async fn measure(bench: &Bench) -> Result<()> {
    overhead(bench).await?;
    forced(bench).await?;
    let (mut bursts, mut rates) = (Vec::new(), Vec::new());
    for round in 0..bench.rounds() {
        let arrivals = churn(bench, round).await?;
        let time = arrivals.last().context("no call has passed")?;
        ensure!(arrivals.len() as f64 <= RATE * time + RATE, "{} calls passed in {time} s", arrivals.len());
        rates.push(arrivals.len() as f64 / time);
        bursts.push(largest_excess(&arrivals));
    }
    bench.report("calls a second at a limit of 100, while gateways come, go and pause", "at most 100", rates);
    bench.report("calls above 100 × time in the worst period", "at most 100", bursts);
    Ok(())
}

async fn overhead(bench: &Bench) -> Result<()> {
    let upstream = Upstream::to(&bench.client, "bench/cost").at(["a:1", "b:1", "c:1"]);
    let upstream = upstream.breaker(0.5).per_second(u32::MAX).start();
    let work = |at: Address| async move { Ok::<_, std::io::Error>(black_box(at)) };
    let address = upstream.call(work).await?;
    let calls = bench.size(1_000_000, 10_000);
    let round = async |_| {
        let began = Instant::now();
        for _ in 0..calls {
            work(address.clone()).await?;
        }
        let (bare, began) = (began.elapsed(), Instant::now());
        for _ in 0..calls {
            upstream.call(work).await?;
        }
        Ok(began.elapsed().saturating_sub(bare).as_secs_f64() * 1e6 / f64::from(calls))
    };
    bench.median("µs that breaker, rate limit and balancing add to a call", "under 2", round).await
}

/// Measures how fast a breaker override reaches all callers. Each caller has its own client,
/// connections and session, like a separate process.
async fn forced(bench: &Bench) -> Result<()> {
    const NAME: &str = "bench/forced";
    let caller = async |_| {
        let upstream = Upstream::to(&Client::connect(bench.cluster.endpoints()).await?, NAME).breaker(0.5).start();
        upstream.ready().await?;
        anyhow::Ok(upstream)
    };
    let fleet = try_join_all((0..bench.size(100, 10)).map(caller)).await?;
    let switch = async |force, state| {
        let began = Instant::now();
        Upstream::force(&bench.client, NAME, force, "a measurement").await?;
        while fleet.iter().any(|upstream| upstream.breaker() != state) {
            sleep(Duration::from_millis(1)).await;
        }
        anyhow::Ok(began.elapsed().as_secs_f64() * 1e3)
    };
    let round = async |_| {
        within("all breakers to close", switch(Force::Auto, Breaker::Closed)).await?;
        within("all breakers to open", switch(Force::Open, Breaker::ForcedOpen)).await
    };
    bench.median(&format!("ms until a forced breaker is open in {} clients", fleet.len()), "under 200", round).await
}

/// Overloads four gateway processes for 7 s. Returns the arrival time of each call at the service,
/// in seconds.
async fn churn(bench: &Bench, round: usize) -> Result<Vec<f64>> {
    let (cli, name) = (Cli::of(&bench.cluster), format!("bench/rate{round}"));
    let service = TcpListener::bind("127.0.0.1:0").await?;
    let put =
        format!("gateway route put {name} all --path / --to {name} --at {} --per-second {RATE}", service.local_addr()?);
    cli.text(&put.split(' ').collect::<Vec<_>>()).await;
    // For each gateway: its start time in seconds, and the signals that it gets. Each signal has a
    // delay in seconds, counted from the start or the previous signal.
    let lives: [(u64, &[(u64, Signal)]); 4] = [
        (0, &[(1, Signal::STOP), (3, Signal::CONT), (3, Signal::KILL)]),
        (0, &[(3, Signal::KILL)]),
        (1, &[(3, Signal::TERM), (1, Signal::KILL)]),
        (2, &[(2, Signal::STOP), (1, Signal::CONT), (2, Signal::KILL)]),
    ];
    let (began, mut arrivals) = (Instant::now(), Vec::new());
    let serve = async {
        while let Ok((mut stream, _)) = service.accept().await {
            arrivals.push(began.elapsed().as_secs_f64());
            tokio::spawn(async move {
                _ = stream.read(&mut [0; 1024]).await;
                _ = stream.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n").await;
            });
        }
    };
    tokio::select! {
        () = serve => anyhow::bail!("the service can't accept connections"),
        lived = try_join_all(lives.map(|(start, signals)| live(&cli, &name, start, signals))) => lived?,
    };
    Ok(arrivals)
}

async fn live(cli: &Cli, name: &str, start: u64, signals: &[(u64, Signal)]) -> Result<()> {
    sleep(Duration::from_secs(start)).await;
    let (process, mut lines) = cli.start(&["gateway", name, "--listen", "127.0.0.1:0", "--ttl", "2s"]);
    let started = next(&mut lines).await;
    let address = started["listen"].as_str().context("the gateway's address")?;
    let pid = process.id().and_then(|id| Pid::from_raw(id as i32)).context("the gateway's process id")?;
    let mut is_ending = false;
    for (after, signal) in signals {
        let load = async {
            loop {
                if is_ending || !ask(address, "GET", "/").await.is_ok_and(|answer| answer.code == 204) {
                    sleep(Duration::from_millis(10)).await;
                }
            }
        };
        _ = timeout(Duration::from_secs(*after), load).await;
        kill_process(pid, *signal)?;
        is_ending = *signal == Signal::TERM;
    }
    Ok(())
}

/// Returns the largest burst. A period's burst is the number of calls in it beyond what the rate
/// limit allows for a period of that length.
fn largest_excess(arrivals: &[f64]) -> f64 {
    let excesses = arrivals.windows(2).scan(1.0, |excess: &mut f64, pair| {
        *excess = (*excess - RATE * (pair[1] - pair[0])).max(0.0) + 1.0;
        Some(*excess)
    });
    excesses.fold(1.0, f64::max)
}
