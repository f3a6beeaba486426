//! `ringfence elect`: runs a command as the leader, shows or observes the leader, proclaims a
//! value, or resigns.

use std::os::unix::ffi::OsStrExt;

use ringfence_client::LeaderView;

use super::lock;
use crate::args::ReadArgs;
use crate::args::elect::{ElectCommand, ElectRunArgs, ProclaimArgs};
use crate::child::environment;
use crate::context::{Context, Done};
use crate::holding::campaign;
use crate::holding::claim_request::{Noun, Request};
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::shapes;
use crate::output::{Object, escape, session_hex, while_read};
use crate::owner::program;

/// Runs an `elect` subcommand.
pub async fn run(context: &Context, command: ElectCommand) -> Done {
    match command {
        ElectCommand::Run(args) => run_as_leader(context, args).await,
        ElectCommand::Leader { name, read } => leader(context, &name, read).await,
        ElectCommand::Observe { name, count } => {
            while_read(context.reporting_outages(observe(context, &name, count))).await.map(|()| exit::DONE)
        }
        ElectCommand::Proclaim(args) => proclaim(context, args).await,
        ElectCommand::Resign(args) => lock::release(context, args).await,
    }
}

async fn run_as_leader(context: &Context, args: ElectRunArgs) -> Done {
    let request = Request {
        value: args.value.as_bytes(),
        priority: args.priority,
        yield_after: args.yield_after,
        ..Request::new(Noun::Leadership, &args.name, args.hold, program(&args.run.command))
    };
    campaign::run(context, request, &args.run, args.keep_going).await
}

fn view_object(name: &str, view: &LeaderView) -> Object {
    Object::new()
        .field("name", name)
        .field("leader", view.leader.as_ref().map(|claim| serde_json::Value::from(shapes::claim(claim))))
        .field("waiting", view.waiting)
        .field("revision", view.revision)
}

async fn leader(context: &Context, name: &str, read: ReadArgs) -> Done {
    let view = context.reading(read).election(name).leader().await?;
    if context.output.is_json() {
        context.output.object(view_object(name, &view))?;
        return Ok(if view.leader.is_some() { exit::DONE } else { exit::NO });
    }
    let Some(claim) = &view.leader else {
        return Err(Failure::no("NO_LEADER_NOW", format!("`{}` has no leader now", escape(name.as_bytes())))
            .next("`ringfence elect observe NAME` reports the next leader"));
    };
    context.output.line(&escape(&claim.value))?;
    Ok(exit::DONE)
}

async fn proclaim(context: &Context, args: ProclaimArgs) -> Done {
    let name = args.claim.name;
    let (session, token) = environment::complete(&name, args.claim.session, args.claim.token)?;
    let Some(session) = session else {
        return Err(Failure::usage("the leader's session isn't specified")
            .next("give --session ID, which `ringfence lock show NAME` shows; inside `elect run` it isn't needed"));
    };
    // Without a token, use the session's oldest claim. Only that claim can be the leader.
    let token = match token {
        Some(token) => token,
        None => lock::claims_of(context, &name, session).await?.first().map_or(0, |claim| claim.token),
    };
    let value = args.value.as_bytes();
    context.client.election(&name).proclaim_for(session, token, value).await?;
    let object = || {
        let object = Object::new().field("name", name.as_str()).field("token", token);
        object.field("session", session_hex(session)).bytes("value", value)
    };
    context.finish(object, || format!("proclaimed {}, token {token}", escape(value)))
}

/// Prints each new leader, until `count` lines have been printed.
async fn observe(context: &Context, name: &str, count: Option<u64>) -> Result<(), Failure> {
    let mut observer = context.client.election(name).observe();
    let mut left = count.unwrap_or(u64::MAX);
    while left > 0 {
        let Some(view) = observer.next().await else {
            break;
        };
        let view = view?;
        context.output.either(|| view_object(name, &view), || view_line(&view))?;
        left -= 1;
    }
    Ok(())
}

fn view_line(view: &LeaderView) -> String {
    view.leader.as_ref().map_or_else(
        || "no leader now".to_owned(),
        |claim| {
            let (value, owner) = (escape(&claim.value), escape(claim.session_owner.as_bytes()));
            format!("leader {value}  token {}  ({owner})", claim.token)
        },
    )
}
