//! `ringfence stream follow --consumer`: runs a command for each event.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use nix::sys::signal::Signal;
use ringfence_client::HeldLock;
use ringfence_patterns::{Error, HandlerError, Outage, Reactions, RecordedEvent, Streams};
use tokio::sync::{Mutex, broadcast, oneshot};

use crate::args::RunArgs;
use crate::args::stream::FollowArgs;
use crate::child::enclosing::Enclosing;
use crate::child::environment;
use crate::child::run::{Ended, run_in_background};
use crate::context::Context;
use crate::errors::to_failure;
use crate::options::Optional;
use crate::output::failure::Failure;
use crate::output::{Object, Output};
use crate::signals::Signals;
use crate::{child::become_command, output::log};

/// The exit code with which the command reports an outage: `EX_TEMPFAIL` of `sysexits.h`.
const OUTAGE: u8 = 75;

struct Handler {
    args: RunArgs,
    output: Output,
    enclosing: Enclosing,
    variables: Vec<(&'static str, String)>,
    signals: broadcast::Sender<Signal>,
    /// Locked while a command runs. The mutex is needed because a command that has timed out may
    /// still be in its grace period when the next event arrives.
    running: Arc<Mutex<()>>,
}

pub async fn run(context: &Context, name: String, args: FollowArgs) -> Result<(), Failure> {
    become_command::check(&args.command)?;
    let mut signals = Signals::new()?;
    log::start(context.output.is_json());
    let handler = Arc::new(Handler {
        args: RunArgs { grace: args.grace, command: args.command },
        output: context.output,
        enclosing: context.enclosing.clone(),
        variables: context.cluster_variables(),
        signals: broadcast::Sender::new(16),
        running: Arc::default(),
    });
    let streams = Streams::at(&context.client, args.name).ttl(args.ttl.ttl).within(args.within);
    let streams = streams.with_option(args.park_after, Streams::park_after);
    let shared = handler.clone();
    let handle = move |event, lock| shared.clone().handle(event, lock).map(|done| done.map(|()| Reactions::default()));
    let consumer = streams.consume(name, args.stream, handle);
    let failed = async {
        match consumer.ready().await {
            // Give up if the cluster has never answered, because a wrong address is then more
            // likely than an outage.
            Err(error) if !error.is_transient() || !context.is_answered().await => error,
            // After an outage, the name may still turn out to be used for other streams.
            _ => loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                if let Some(error @ Error::Conflict { .. }) = consumer.trouble() {
                    break error;
                }
            },
        }
    };
    let done = tokio::select! {
        error = failed => Err(to_failure(error)),
        () = signals.forward_until_end(&handler.signals) => Ok(()),
    };
    // Wait for the running command first, so that the consumer keeps its lock until the command has
    // exited.
    let _no_command = handler.running.lock().await;
    consumer.stop().await;
    done
}

impl Handler {
    /// Runs the command for one event. The consumer drops this future when the time limit passes or
    /// the lock is lost. Stopping a process takes time, so the command runs in a spawned task,
    /// which outlives this future. The task stops the command when the `oneshot` sender is dropped.
    async fn handle(self: Arc<Self>, event: RecordedEvent, lock: HeldLock) -> Result<(), HandlerError> {
        let running = self.running.clone().lock_owned().await;
        let (_wanted, unwanted) = oneshot::channel::<()>();
        let claims = [(String::from_utf8_lossy(&lock.claim().name).into_owned(), lock.token())];
        let mut variables = self.enclosing.variables(environment::LOCK, lock.session(), &claims).await;
        variables.extend(self.variables.iter().cloned());
        variables.push(("RINGFENCE_EVENT", super::lines::json(Object::new(), &event)));
        let command = tokio::spawn(async move {
            let _running = running;
            let over = async {
                tokio::select! {
                    biased;
                    _ = unwanted => {}
                    _ = lock.lost() => {}
                }
            };
            let signals = self.signals.subscribe();
            run_in_background(&self.args, self.output, &variables, Some(lock.session()), signals, over).await
        });
        match command.await? {
            Ok(Ended::Exited(0)) => Ok(()),
            Ok(Ended::Exited(OUTAGE)) => Err(Outage::new(format!("the command ended with exit code {OUTAGE}")).into()),
            Ok(Ended::Exited(code)) => Err(format!("the command ended with exit code {code}").into()),
            Ok(Ended::Lost(())) => Err("the command was stopped".into()),
            Ok(Ended::Expiring) => Err(Outage::new("no renewal came in time, so the command was stopped").into()),
            // A command that can't start isn't the event's fault. Report an outage, so that the
            // event isn't parked.
            Err(failure) => Err(Outage::new(failure.message).into()),
        }
    }
}
