//! `ringfence lock`, with the subcommands `run`, `acquire`, `try`, `show`, `list`, `validate` and
//! `release`.

use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use ringfence_client::{Claim, LockDescription, LockMode, LockSummary};

use super::lock_keys::{Keys, suggest_spelling};
use crate::args::ReadArgs;
use crate::args::holding::HoldArgs;
use crate::args::lock::{KeepArgs, LockAcquireArgs, LockCommand, LockRunArgs, LockTryArgs, ModeArgs, ReleaseArgs};
use crate::child::{environment, guard};
use crate::context::{Context, Done};
use crate::holding::claim_request::{Noun, Request};
use crate::holding::hold::{self, Held};
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::shapes;
use crate::output::{Object, Table, aligned, duration, escape, ms, session_hex, wall_time};
use crate::owner::program;
use crate::signals::Signals;

/// The number of lock names per request. A member never returns more than this in one response.
const PAGE: u32 = 1000;

/// Runs a `lock` subcommand.
pub async fn run(context: &Context, command: LockCommand) -> Done {
    match command {
        LockCommand::Run(args) => run_under(context, args).await,
        LockCommand::Acquire(args) => acquire(context, args).await,
        LockCommand::Try(LockTryArgs { name, lease, mode, keep }) => {
            let request = request(&name, &mode, HoldArgs { lease, wait: Some(Duration::ZERO) }, "lock try".to_owned());
            keep_lock(context, &request, keep).await
        }
        LockCommand::Show { name, limit, read } => show(context, &name, limit, read).await,
        LockCommand::List { prefix, read } => list(context, &prefix, read).await,
        LockCommand::History(args) => super::lock_history::run(context, args).await,
        LockCommand::Validate { name, token, read } => validate(context, &name, token, read).await,
        LockCommand::Permits { name, permits, .. } => set_permits(context, &name, permits).await,
        LockCommand::Release(args) => release(context, args).await,
    }
}

fn request<'a>(name: &'a str, args: &'a ModeArgs, hold: HoldArgs, purpose: String) -> Request<'a> {
    let mode = match (args.shared, args.permits) {
        (true, _) => LockMode::Shared,
        (false, Some(permits)) => LockMode::Semaphore(permits),
        (false, None) => LockMode::Exclusive,
    };
    let (others, value) = (&args.others.0, args.value.as_bytes());
    Request { mode, others, value, ..Request::new(Noun::Lock, name, hold, purpose) }
}

async fn run_under(context: &Context, args: LockRunArgs) -> Done {
    let request = request(&args.name, &args.mode, args.hold, program(&args.run.command));
    let mut signals = Signals::new()?;
    // After the grant, the guard's start would delay this command and every waiter behind it.
    guard::start_early();
    let held = hold::acquire(context, &mut signals, &request).await?;
    hold::run_command(context, held, &args.run, environment::LOCK, &mut signals).await?.done()
}

async fn acquire(context: &Context, args: LockAcquireArgs) -> Done {
    let request = request(&args.name, &args.mode, args.hold, "lock acquire".to_owned());
    keep_lock(context, &request, args.keep).await
}

async fn keep_lock(context: &Context, request: &Request<'_>, keep: KeepArgs) -> Done {
    let mut signals = Signals::new()?;
    let held = hold::acquire(context, &mut signals, request).await?;
    if let Err(failure) = announce(context, request, &held, keep) {
        // The token couldn't be printed, so nobody can use the lock. Release the lock.
        let _ = held.give_up(context.output).await;
        return Err(failure);
    }
    if keep.detach {
        held.leave();
        return Ok(exit::DONE);
    }
    let end = tokio::select! {
        biased;
        end = held.ended(context.output) => Some(end),
        _ = signals.next_end() => None,
        () = stdin_ended(keep.stdin) => None,
    };
    if let Some(end) = end {
        let failure = held.failure(&end);
        // Don't release the lock: the protected work runs in another process, and that process
        // needs the remaining lease time to stop its work.
        held.leave();
        return Err(failure);
    }
    let claims = held.guard().claims().to_vec();
    held.give_up(context.output).await?;
    for claim in claims.iter().filter(|_| context.output.is_json()) {
        let object = Object::new().field("event", "released").bytes("name", &claim.name);
        context.output.object(object.field("token", claim.token))?;
    }
    Ok(exit::DONE)
}

fn announce(context: &Context, request: &Request<'_>, held: &Held, keep: KeepArgs) -> Result<(), Failure> {
    let claims = held.guard().claims();
    let ttl_ms = ms(request.lease.ttl);
    if context.output.is_json() {
        return claims.iter().try_for_each(|claim| {
            let object = shapes::claim_fields(Object::new().field("event", "acquired"), claim);
            context.output.object(object.field("ttl_ms", ttl_ms).field("detached", keep.detach))
        });
    }
    let tokens: Vec<String> = claims.iter().map(|claim| claim.token.to_string()).collect();
    context.output.line(&tokens.join(" "))?;
    let session = session_hex(held.guard().session().id());
    context.output.progress(&if keep.detach {
        let ttl = duration(ttl_ms);
        format!("held for {ttl}; release it with `ringfence session close {session}`")
    } else {
        format!("held by session {session} until Ctrl-C")
    });
    Ok(())
}

/// If `wanted` is true, resolves when standard input ends. Otherwise never resolves.
async fn stdin_ended(wanted: bool) {
    if !wanted {
        return std::future::pending().await;
    }
    let (sender, receiver) = tokio::sync::oneshot::channel::<()>();
    // Use a dedicated thread: a blocking read can't be cancelled, so on one of the runtime's
    // threads it would block the runtime's shutdown.
    std::thread::spawn(move || {
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        drop(sender);
    });
    let _ = receiver.await;
}

async fn show(context: &Context, name: &str, limit: u32, read: ReadArgs) -> Done {
    let queue = context.reading(read).locks().describe(name, limit).await?;
    let keys = Keys::fetch(context, name, limit, read).await?;
    let object = || {
        Object::new()
            .field("name", name)
            .list("owners", queue.owners.iter().map(shapes::claim))
            .field("owning", queue.owning)
            .list("waiters", queue.waiters.iter().map(shapes::claim))
            .field("waiting", queue.waiting)
            .field("permits", queue.permits)
            .field("revision", queue.revision)
    };
    if keys.are_certainly_none() {
        if queue.owners.is_empty() {
            suggest_spelling(context, name);
        }
        return context.finish(object, || queue_lines(name, &queue));
    }
    let claims = if queue.owners.is_empty() { String::new() } else { queue_lines(name, &queue) + "\n" };
    context.finish(|| keys.add_to(object()), || claims + &keys.lines())
}

fn queue_lines(name: &str, queue: &LockDescription) -> String {
    let name = escape(name.as_bytes());
    let permits = queue.permits.map(|permits| format!("up to {permits} may hold it, as `lock permits` has set"));
    if queue.owners.is_empty() && queue.waiters.is_empty() {
        return [Some(format!("{name} is free")), permits].into_iter().flatten().collect::<Vec<_>>().join("; ");
    }
    let rows = queue.owners.iter().chain(&queue.waiters).map(|claim: &Claim| {
        let (state, since) =
            if claim.owner { ("holds", claim.granted_wall_ms) } else { ("waits", claim.claimed_wall_ms) };
        vec![
            state.to_owned(),
            claim.token.to_string(),
            claim.priority().map_or_else(|| mode_word(claim.mode), |priority| format!("priority {priority}")),
            wall_time(since),
            session_hex(claim.session),
            escape(&claim.value),
            escape(claim.session_owner.as_bytes()),
        ]
    });
    let mut lines = aligned(&["STATE", "TOKEN", "MODE", "SINCE", "SESSION", "VALUE", "OWNER"], rows);
    for (all, shown, verb) in
        [(queue.owning, queue.owners.len(), "hold it"), (queue.waiting, queue.waiters.len(), "wait")]
    {
        let hidden = all.saturating_sub(shown as u64);
        if hidden > 0 {
            lines.push_str(&format!("and {hidden} more {verb}\n"));
        }
    }
    lines.push_str(&permits.unwrap_or_default());
    lines.trim_end().to_owned()
}

async fn set_permits(context: &Context, name: &str, permits: Option<u32>) -> Done {
    context.client.locks().set_permits(name, permits).await?;
    let line = || match permits {
        Some(permits) => format!("up to {permits} may hold {}", escape(name.as_bytes())),
        None => format!("the clients' --permits applies to {} again", escape(name.as_bytes())),
    };
    context.finish(|| Object::new().field("name", name).field("permits", permits), line)
}

fn mode_word(mode: LockMode) -> String {
    match mode {
        LockMode::Semaphore(permits) => format!("1 of {permits}"),
        other => shapes::mode(other).to_owned(),
    }
}

async fn list(context: &Context, prefix: &str, read: ReadArgs) -> Done {
    let locks = context.reading(read).locks();
    let table = |header| Table {
        header,
        row: |lock: &LockSummary| {
            vec![
                escape(&lock.name),
                lock.owner.token.to_string(),
                mode_word(lock.owner.mode),
                lock.owners.to_string(),
                lock.waiting.to_string(),
                wall_time(lock.owner.granted_wall_ms),
                escape(lock.owner.session_owner.as_bytes()),
            ]
        },
    };
    let object = |lock: &LockSummary| {
        Object::new()
            .bytes("name", &lock.name)
            .field("owners", lock.owners)
            .field("waiting", lock.waiting)
            .field("owner", shapes::claim(&lock.owner))
    };
    let mut header: &[&str] = &["NAME", "TOKEN", "MODE", "OWNERS", "WAITING", "SINCE", "OWNER"];
    let mut after = Vec::new();
    loop {
        let page = locks.list(prefix, &after, PAGE).await?;
        context.output.rows(&page.items, object, &table(header), "no such lock has a claim")?;
        match page.items.last() {
            Some(last) if page.more => after = last.name.to_vec(),
            _ => return Ok(exit::DONE),
        }
        header = &[];
    }
}

async fn validate(context: &Context, name: &str, token: u64, read: ReadArgs) -> Done {
    let answer = context.reading(read).locks().validate(name, token).await?;
    let current = (answer.current_token > 0).then_some(answer.current_token);
    let object = || {
        let object = Object::new().field("name", name).field("token", token);
        object.field("owner", answer.owner).field("current_token", current)
    };
    let line = || match (answer.owner, current) {
        (true, _) => format!("token {token} holds {}", escape(name.as_bytes())),
        (false, Some(current)) => {
            format!("token {token} doesn't hold {}; token {current} does", escape(name.as_bytes()))
        }
        (false, None) => format!("token {token} doesn't hold {}; nobody does", escape(name.as_bytes())),
    };
    context.output.either(object, line)?;
    Ok(if answer.owner { exit::DONE } else { exit::NO })
}

/// Releases claims on locks or elections.
pub async fn release(context: &Context, args: ReleaseArgs) -> Done {
    let locks = context.client.locks();
    let (name, reason) = (args.claim.name, args.reason.unwrap_or_default());
    let (session, token) = environment::complete(&name, args.claim.session, args.claim.token)?;
    let claims = match (args.force, session, token) {
        (true, _, Some(token)) => vec![locks.force_release_with_reason(&name, token, &reason).await?],
        (false, Some(session), Some(token)) => vec![locks.release(&name, session, token).await?],
        (false, Some(session), None) => {
            let mut released = Vec::new();
            for claim in claims_of(context, &name, session).await? {
                released.push(locks.release(&name, session, claim.token).await?);
            }
            released
        }
        _ => {
            return Err(Failure::usage("the claim isn't specified")
                .next("give --session ID for your own, or --token TOKEN --force for another session's"));
        }
    };
    for claim in &claims {
        let line = || format!("released {}, token {}", escape(&claim.name), claim.token);
        context.output.either(|| shapes::claim(claim), line)?;
    }
    Ok(exit::DONE)
}

/// Returns a session's claims on a name, oldest first. Fails if there are none.
pub async fn claims_of(context: &Context, name: &str, session: u64) -> Result<Vec<Claim>, Failure> {
    let queue = context.client.locks().describe(name, 0).await?;
    let all = queue.owners.into_iter().chain(queue.waiters);
    let own: Vec<Claim> = all.filter(|claim| claim.session == session).collect();
    if own.is_empty() {
        let message = format!("session {} has no claim to `{}`", session_hex(session), escape(name.as_bytes()));
        return Err(Failure::no("NOT_HELD", message)
            .next("`ringfence lock show NAME` shows the claims; if there are more than 1000, also give --token"));
    }
    Ok(own)
}
