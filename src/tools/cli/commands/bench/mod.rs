//! Runs a workload against a cluster, and reports its throughput and latency.

mod claims;
mod dataset;
mod holding;
mod keys;
mod sessions;
mod watching;

use std::time::Duration;

use ringfence_bench::{Meter, Plan, Progress, Report, Workload, drive, workload};

use self::dataset::Dataset;
use crate::args::bench::BenchArgs;
use crate::context::{Context, Done};
use crate::output::Object;
use crate::output::exit;
use crate::output::failure::Failure;

/// Maximum number of clients in the workloads that run a task for each.
const WORKERS_MAX: u32 = 100_000;

/// Runs one workload.
pub async fn run(context: &Context, args: BenchArgs) -> Done {
    check(&args)?;
    let dataset = Dataset {
        prefix: args.prefix.clone(),
        keys: args.keys.into(),
        value: vec![b'v'; args.value_size as usize],
        clients: args.clients.into(),
    };
    let connections = args.connections.unwrap_or(args.clients.min(workload::CONNECTIONS_MAX));
    let clients = (0..connections).map(|_| context.another_client()).collect::<Result<Vec<_>, _>>()?;
    let lasts = args.seconds.map_or(args.duration, Duration::from_secs);
    let plan = Plan { clients: args.clients as usize, lasts, warmup: args.warmup, rate: args.rate, poisson_seed: None };
    let client = |number: usize| clients.get(number % clients.len()).unwrap_or(&context.client).clone();
    let show = |progress: &Progress| print_progress(context, args.workload, &plan, progress);
    // If the cluster has a problem, this first call reports it before the workload starts.
    keys::prepare(context, &dataset, args.workload).await?;
    let report = match args.workload {
        Workload::Put | Workload::Get | Workload::StaleGet | Workload::Mixed => {
            let work = |number, meter| keys::run(client(number), dataset.clone(), meter, number, args.workload);
            drive(&plan, work, show).await
        }
        Workload::Lock | Workload::Handoff | Workload::Semaphore => {
            let work = |number, meter| claims::lock(client(number), dataset.clone(), meter, number, args.workload);
            drive(&plan, work, show).await
        }
        Workload::Elect => {
            drive(&plan, |number, meter| claims::elect(client(number), dataset.clone(), meter), show).await
        }
        Workload::Renew => sessions::run(&plan, client, show).await?,
        Workload::Hold => holding::run(context, &args, &plan, &clients, show).await?,
        Workload::Watch => watching::run(&plan, args.writers as usize, client, &dataset, show).await?,
    };
    context.output.progress_line("");
    // The process may end before a dropped client has closed its sessions.
    futures::future::join_all(clients.iter().map(ringfence_client::Client::close_write_sessions)).await;
    let cleared = if args.keep { Ok(()) } else { keys::clear(context, &dataset).await };
    context.output.either(|| object(args.workload, &report), || lines(args.workload, &report))?;
    cleared?;
    Ok(exit::DONE)
}

fn check(args: &BenchArgs) -> Result<(), Failure> {
    match args.workload {
        Workload::Hold => Ok(()),
        _ if args.ttl.is_some() || args.locks => Err(Failure::usage("--ttl and --locks apply only to hold")),
        _ if args.clients > WORKERS_MAX => Err(Failure::usage(format!("only hold takes over {WORKERS_MAX} --clients"))),
        _ => Ok(()),
    }
}

/// Reports progress as a status line, or as an object with `--json`.
fn print_progress(context: &Context, workload: Workload, plan: &Plan, progress: &Progress) {
    if context.output.is_json() {
        let object = Object::new()
            .field("at_s", progress.at.as_secs())
            .field("ops_per_s", progress.since_last)
            .field("errors", progress.errors);
        // Ignore errors: if standard output is closed, the error is reported when the final result
        // is printed.
        let _ = context.output.object(object);
        return;
    }
    let left = plan.lasts.saturating_sub(progress.at).as_secs();
    let errors = if progress.errors > 0 { format!(", {} failed", progress.errors) } else { String::new() };
    context.output.progress_line(&format!(
        "{}: {} a second{errors}; {left} s to go",
        workload.name(),
        progress.since_last
    ));
}

fn object(workload: Workload, report: &Report) -> Object {
    let mut object = Object::new().field("workload", workload.name());
    if let Ok(serde_json::Value::Object(fields)) = serde_json::to_value(report) {
        for (name, value) in fields {
            object = object.field(&name, value);
        }
    }
    object
}

fn lines(workload: Workload, report: &Report) -> String {
    let rate = report.rate.map_or_else(|| "in a closed loop".to_owned(), |rate| format!("at {rate} a second"));
    let mut text = format!(
        "{}, {} clients {rate}, {:.1} s\n  {:.0} a second, {} in all, {} failed\n  \
         p50 {:.2} ms   p90 {:.2} ms   p99 {:.2} ms   p99.9 {:.2} ms   max {:.2} ms   mean {:.2} ms",
        workload.name(),
        report.clients,
        report.seconds,
        report.ops_per_s,
        report.ops,
        report.errors,
        report.p50_ms,
        report.p90_ms,
        report.p99_ms,
        report.p999_ms,
        report.max_ms,
        report.mean_ms,
    );
    if let Some(error) = &report.first_error {
        text += &format!("\n  the first error: {error}");
    }
    text
}
