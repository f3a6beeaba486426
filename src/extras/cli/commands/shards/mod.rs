//! Shares of work: `shards run` keeps one command running for each share that this process owns,
//! and `shards show` lists the owners.

mod failures;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{FutureExt, StreamExt, stream};
use nix::sys::signal::Signal;
use ringfence_client::{LockGuard, SessionOptions};
use ringfence_patterns::{Resting, Shards, Share};
use tokio::sync::{Mutex, broadcast, oneshot};
use tokio::time::{sleep, timeout};

use self::failures::Failures;
use crate::args::RunArgs;
use crate::args::shards::{ShardsCommand, ShardsRunArgs};
use crate::child::enclosing::Enclosing;
use crate::child::run::{Ended, run_in_background};
use crate::context::{Context, Done};
use crate::errors::to_failure;
use crate::output::failure::Failure;
use crate::output::{Object, Output, Table, escape, session_or_dash, session_or_null};
use crate::signals::Signals;
use crate::{
    child::{become_command, environment},
    output::exit,
    owner,
};

/// The shortest and longest pause before a command is restarted. The pause doubles each time the
/// command exits early.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// When a share moves to another process, it is released at the latest this long after `--grace`
/// has passed. The extra time lets this process kill the share's command before the next owner
/// starts.
const KILL_TIME: Duration = Duration::from_secs(5);
/// The shortest and longest time for which a machine takes no shares after its commands have kept
/// failing. The time doubles with each repeat.
const REST_MIN: Duration = Duration::from_secs(30);
const REST_MAX: Duration = Duration::from_secs(600);
/// Interval at which a failing machine checks whether other processes can take its shares.
const POLL_PERIOD: Duration = Duration::from_secs(1);

/// Runs a `shards` subcommand.
pub async fn run(context: &Context, command: ShardsCommand) -> Done {
    match command {
        ShardsCommand::Run(args) => work(context, args).await,
        ShardsCommand::Show { name } => show(context, &name).await,
    }
}

async fn work(context: &Context, args: ShardsRunArgs) -> Done {
    become_command::check(&args.run.command)?;
    let mut signals = Signals::new()?;
    let commands = Arc::new(Commands {
        args: args.run.clone(),
        enclosing: context.enclosing.clone(),
        variables: context.cluster_variables(),
        output: context.output,
        signals: broadcast::Sender::new(16),
        running: (0..args.shares).map(|_| Mutex::new(())).collect(),
        failures: Failures::default(),
    });
    let mut rest_time = REST_MIN;
    loop {
        let joined = Instant::now();
        let Some(why) = take_shares(context, &args, &commands, &mut signals).await? else { return Ok(exit::DONE) };
        if joined.elapsed() > REST_MAX {
            rest_time = REST_MIN;
        }
        let reason = format!("it takes no shares for {}s: {why}", rest_time.as_secs());
        context.output.warn(&format!("the commands of all shares on this machine keep failing, so {reason}"));
        tokio::select! {
            _ = signals.next_end() => return Ok(exit::DONE),
            _ = timeout(rest_time, rest(context, &args, &reason)) => rest_time = (rest_time * 2).min(REST_MAX),
        }
    }
}

/// Publishes why this machine takes no shares, for `shards show`. Returns once no other process is
/// left to do the work.
async fn rest(context: &Context, args: &ShardsRunArgs, reason: &str) {
    let options = SessionOptions::new().ttl(args.ttl.ttl).owner(owner::owner(&owner::program(&args.run.command)));
    let mut notice: Option<LockGuard> = None;
    loop {
        if !notice.as_ref().is_some_and(LockGuard::is_valid)
            && let Ok(session) = context.client.open_session(options.clone()).await
        {
            notice = Shards::rest(&session, &args.name, reason).await.ok();
        }
        sleep(POLL_PERIOD).await;
        if Shards::describe(&context.client, &args.name).await.is_ok_and(|info| info.members.is_empty()) {
            return;
        }
    }
}

/// Waits until all of this process's commands keep failing, and another process is available to
/// take over the shares.
async fn broken(context: &Context, name: &str, failures: &Failures) -> String {
    loop {
        sleep(POLL_PERIOD).await;
        if let Some(why) = failures.of_all_shares(Instant::now())
            && Shards::describe(&context.client, name).await.is_ok_and(|info| info.members.len() > 1)
        {
            return why;
        }
    }
}

/// Runs a command for each owned share. Returns after a termination signal. Also returns if all
/// commands keep failing, and then gives the reason.
async fn take_shares(
    context: &Context,
    args: &ShardsRunArgs,
    commands: &Arc<Commands>,
    signals: &mut Signals,
) -> Result<Option<String>, Failure> {
    let shared = commands.clone();
    let worker = Shards::of(&context.client, &args.name, args.shares)
        .ttl(args.ttl.ttl)
        .owner(owner::owner(&owner::program(&args.run.command)))
        .grace(args.run.grace.saturating_add(KILL_TIME))
        .run(move |share| shared.clone().own(share));
    let failed = async {
        match worker.ready().await {
            // Give up if the cluster has never answered, because a wrong address is then more
            // likely than an outage.
            Err(error) if !error.is_transient() || !context.is_answered().await => return error,
            Err(error) => context.output.warn(&format!("waiting for the cluster: {error}")),
            Ok(()) => {}
        }
        worker.failed().await
    };
    let done = tokio::select! {
        error = failed => Err(to_failure(error)),
        () = signals.forward_until_end(&commands.signals) => Ok(None),
        why = broken(context, &args.name, &commands.failures) => Ok(Some(why)),
    };
    worker.stop().await;
    // Wait for the commands of lost shares, which may still be in their grace period.
    for running in &commands.running {
        drop(running.lock().await);
    }
    done
}

/// The commands of all shares.
struct Commands {
    args: RunArgs,
    enclosing: Enclosing,
    variables: Vec<(&'static str, String)>,
    output: Output,
    signals: broadcast::Sender<Signal>,
    /// One mutex for each share, locked while the share's command runs. The mutex is needed because
    /// this process may regain a lost share before the old command has exited.
    running: Vec<Mutex<()>>,
    failures: Failures,
}

impl Commands {
    /// Runs a share's command. `Shards` drops this future when the share is lost. Stopping a
    /// process takes time, so the command runs in a spawned task, which outlives this future. The
    /// task learns of the loss when the `oneshot` sender is dropped.
    async fn own(self: Arc<Self>, share: Share) {
        let (_owned, lost) = oneshot::channel();
        let _ = tokio::spawn(self.keep_running(share, lost)).await;
    }

    async fn keep_running(self: Arc<Self>, share: Share, lost: oneshot::Receiver<()>) {
        let number = share.number();
        let _running = self.running[number as usize].lock().await;
        let claims = [(share.lock().to_owned(), share.token())];
        let mut variables = self.enclosing.variables(environment::LOCK, share.session(), &claims).await;
        variables.extend([("RINGFENCE_SHARE", number.to_string()), ("RINGFENCE_SHARES", share.count().to_string())]);
        variables.extend(self.variables.iter().cloned());
        let over = async {
            tokio::select! {
                biased;
                _ = lost => self.output.warn(&format!("share {number} was lost; stopping its command")),
                () = share.leaving() => {}
            }
        }
        .shared();
        let (mut pause, tally) = (PAUSE_MIN, self.failures.track(number));
        loop {
            let started = Instant::now();
            let signals = self.signals.subscribe();
            let ended =
                run_in_background(&self.args, self.output, &variables, Some(share.session()), signals, over.clone())
                    .await;
            let succeeded = matches!(ended, Ok(Ended::Exited(0)));
            let why = match ended {
                Ok(Ended::Lost(())) => return,
                Ok(Ended::Expiring) => {
                    let why = "no renewal was acknowledged in time, so its command was stopped";
                    self.output.warn(&format!("share {number}: {why}; it starts again after a renewal"));
                    continue;
                }
                Ok(Ended::Exited(code)) => format!("the command ended with exit code {code}"),
                Err(failure) => failure.message,
            };
            tally.count((!succeeded).then_some(why.as_str()), started, Instant::now());
            if started.elapsed() > PAUSE_MAX {
                pause = PAUSE_MIN;
            }
            self.output.warn(&format!("share {number}: {why}; it starts again in {}s", pause.as_secs()));
            if timeout(pause, over.clone()).await.is_ok() {
                return;
            }
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }
}

/// One line of `shards show`.
struct Row {
    share: u32,
    token: Option<u64>,
    /// The owner's session, or 0 if the share has no owner.
    session: u64,
    owner: Option<String>,
}

async fn show(context: &Context, name: &str) -> Done {
    let info = Shards::describe(&context.client, name).await.map_err(to_failure)?;
    // Ignore errors: a session may have just ended, or be hidden from this user. The table then
    // shows only the session's id.
    let describe = async |id: u64| (id, context.client.sessions().describe(id).await.ok());
    let ids = info.members.iter().copied().chain(info.resting.iter().map(|resting| resting.session));
    let sessions: BTreeMap<_, _> = stream::iter(ids).map(describe).buffer_unordered(16).collect().await;
    let owner_of = |id: u64| sessions.get(&id).and_then(Option::as_ref).map(|it| it.session.owner.clone());
    let rows = (0..info.count).map(|share| {
        let owner = info.owners.get(&share);
        let session = owner.map_or(0, |owner| owner.session);
        Row { share, token: owner.map(|owner| owner.token), session, owner: owner_of(session) }
    });
    let resting = |resting: &Resting| {
        Object::new()
            .field("session", session_or_null(resting.session))
            .field("session_owner", owner_of(resting.session))
            .field("reason", resting.reason.as_str())
    };
    let object = |row: &Row| {
        Object::new()
            .field("share", row.share)
            .field("token", row.token)
            .field("session", session_or_null(row.session))
            .field("session_owner", row.owner.as_deref())
            .list("resting", info.resting.iter().map(resting))
    };
    let row = |row: &Row| {
        let token = row.token.map_or_else(|| "-".to_owned(), |token| token.to_string());
        let owner = escape(row.owner.as_deref().unwrap_or("-").as_bytes());
        vec![row.share.to_string(), token, session_or_dash(row.session), owner]
    };
    let table = Table { header: &["SHARE", "TOKEN", "SESSION", "OWNER"], row };
    context.output.rows(&rows.collect::<Vec<_>>(), object, &table, "there are no shares")?;
    for Resting { session, reason, .. } in info.resting.iter().filter(|_| !context.output.is_json()) {
        let owner = owner_of(*session).unwrap_or_else(|| session_or_dash(*session));
        context.output.line(&escape(format!("{owner} keeps failing, and gave up its shares; {reason}").as_bytes()))?;
    }
    Ok(exit::DONE)
}
