//! `ringfence service`: registers any program as an instance, and lists instances.

use std::convert::Infallible;
use std::time::Duration;

use ringfence_gateway::ReadinessCheck;
use ringfence_patterns::{Health, Instance, Registration, Service, check_address};
use tokio::time::{Instant, sleep, timeout};

use crate::args::service::{ServiceCommand, ServiceRunArgs};
use crate::child::run::{self, Ended};
use crate::context::{Context, Done};
use crate::errors::to_failure;
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, Output, Table, escape};
use crate::signals::{Signals, exit_code};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between readiness checks while the command starts. It is short, so that the instance
/// gets calls soon.
const STARTING_INTERVAL: Duration = Duration::from_millis(100);
/// The CLI prints a warning if the command isn't ready after this long.
const STARTING_TIME: Duration = Duration::from_secs(5);

/// Runs a `service` subcommand.
pub async fn run(context: &Context, command: ServiceCommand) -> Done {
    match command {
        ServiceCommand::Run(args) => run_registered(context, args).await,
        ServiceCommand::List { name } => list(context, &name.unwrap_or_default()).await,
    }
}

async fn run_registered(context: &Context, args: ServiceRunArgs) -> Done {
    check_address(&args.address).map_err(to_failure)?;
    let check = ReadinessCheck::new(&args.address, args.ready.as_deref());
    let check = check.map_err(|error| Failure::usage(error.to_string()))?;
    let (mut signals, mut forwarded) = (Signals::new()?, Signals::new()?.delay_end(args.drain));
    let service = Service::new(&context.client, &args.name, &args.address).ttl(args.ttl.ttl);
    let registration = args.zone.iter().fold(service, Service::zone).register();
    // Don't start the command if the cluster refuses the registration. But do start the command
    // during a cluster outage, because callers may still have this address cached.
    tokio::select! {
        biased;
        signal = signals.next_end() => return Ok(exit_code(signal as i32)),
        published = timeout(context.timeout, registration.published()) => {
            published.unwrap_or(Ok(())).map_err(to_failure)?;
        }
    }
    let supervise = async {
        tokio::select! {
            biased;
            () = async { while !signals.asked_to_end() { signals.next().await; } } => {}
            () = follow_readiness(context.output, &check, &registration) => {}
            () = report_trouble(context, &registration) => {}
        }
        registration.set(Health::Draining);
        std::future::pending::<Infallible>().await
    };
    let claims = context.enclosing.variable().await;
    let environment = [("RINGFENCE_SERVICE", args.name.clone()), ("RINGFENCE_ADDRESS", args.address.clone()), claims];
    let ended = run::run(&args.run, context.output, &environment, None, &mut forwarded, supervise).await;
    registration.close().await;
    Ok(match ended?.ended {
        Ended::Exited(code) => code,
        Ended::Expiring => crate::output::exit::LOST,
    })
}

async fn follow_readiness(output: Output, check: &ReadinessCheck, registration: &Registration) {
    let began = Instant::now();
    let (mut is_starting, mut has_failed, mut has_warned) = (true, false, false);
    loop {
        let checked = check.run().await;
        is_starting &= checked.is_err() && began.elapsed() < STARTING_TIME;
        match &checked {
            Ok(()) => {
                registration.set(Health::Ready);
                if std::mem::take(&mut has_warned) {
                    output.warn("the instance is ready");
                }
            }
            Err(why) if has_failed && !is_starting && !has_warned => {
                registration.set(Health::Starting);
                output.warn(&format!("the instance is not ready, and gets no calls: {why}"));
                has_warned = true;
            }
            Err(_) => {}
        }
        has_failed = checked.is_err();
        sleep(if is_starting { STARTING_INTERVAL } else { CHECK_INTERVAL }).await;
    }
}

async fn report_trouble(context: &Context, registration: &Registration) {
    let mut reported = None;
    loop {
        let trouble = match timeout(STARTING_TIME, registration.published()).await {
            Ok(published) => published.err().map(|error| error.to_string()),
            Err(_) => Some(format!("no confirmation from {}", context.endpoints.0.join(", "))),
        };
        match &trouble {
            _ if trouble == reported => {}
            Some(why) => context.output.warn(&format!("the instance is not registered, and keeps trying: {why}")),
            None => context.output.warn("the instance is registered"),
        }
        reported = trouble;
        sleep(CHECK_INTERVAL).await;
    }
}

async fn list(context: &Context, name: &str) -> Done {
    let is_prefix = name.is_empty() || name.ends_with('/');
    let names = if is_prefix { services_below(context, name).await? } else { vec![name.to_owned()] };
    let mut rows = Vec::new();
    for name in names {
        let instances = Service::instances(&context.client, &name).await.map_err(to_failure)?;
        rows.extend(instances.into_iter().map(|instance| (name.clone(), instance)));
    }
    let object = |(name, instance): &(String, Instance)| {
        let object = Object::new().field("service", name.as_str()).field("address", instance.address.as_str());
        object.field("zone", instance.zone.clone()).field("health", instance.health.to_string())
    };
    let table = Table::<(String, Instance)> {
        header: &["SERVICE", "ADDRESS", "ZONE", "HEALTH"],
        row: |(name, instance)| {
            let zone = escape(instance.zone.as_deref().unwrap_or("-").as_bytes());
            vec![escape(name.as_bytes()), instance.address.clone(), zone, instance.health.to_string()]
        },
    };
    context.output.rows(&rows, object, &table, "no instance is registered")?;
    Ok(exit::DONE)
}

async fn services_below(context: &Context, prefix: &str) -> Result<Vec<String>, Failure> {
    let (mut names, mut after) = (Vec::new(), bytes::Bytes::new());
    loop {
        let page = context.client.locks().list(prefix, &after, 0).await?;
        for lock in page.items {
            let name = str::from_utf8(&lock.name).ok().and_then(|name| name.strip_suffix("~service"));
            names.extend(name.filter(|name| ringfence_patterns::check_name(name).is_ok()).map(str::to_owned));
            after = lock.name;
        }
        if !page.more {
            return Ok(names);
        }
    }
}
