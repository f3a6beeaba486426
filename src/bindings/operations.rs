//! The operations that a package can start.

use std::sync::Arc;

use futures::{FutureExt as _, future::BoxFuture};

use crate::{
    arguments::Arguments,
    candidacy, claims,
    connection::{self, Connections},
    failure::Result,
    fence, hold, holders, keys,
    log::Log,
    streams,
    value::Value,
    view,
};

/// The state of one engine.
pub struct Context {
    pub connections: Connections,
    pub log: Log,
}

/// Starts the operation with this name. Each future is boxed separately, so that a `get` doesn't
/// allocate as much memory as the largest operation's future needs.
pub fn start(context: Arc<Context>, operation: &str, arguments: Arguments) -> BoxFuture<'static, Result<Value>> {
    match operation {
        "connect" => async move { context.connections.open(arguments) }.boxed(),
        "close" => connection::close(arguments).boxed(),
        "exit" => async move { context.connections.release_all().await }.map(|()| Ok(Value::Null)).boxed(),
        "log" => async move { Ok(context.log.next().await) }.boxed(),

        "get" => keys::get(arguments).map(|entry| Ok(entry?.map(|entry| entry.value).into())).boxed(),
        "entry" => keys::get(arguments).map(|entry| Ok(entry?.into())).boxed(),
        "list" => keys::list(arguments).boxed(),
        "write" => keys::write(arguments).boxed(),
        "txn" => keys::txn(arguments).boxed(),

        "session" => claims::session(arguments).boxed(),
        "lock" => claims::lock(arguments).boxed(),
        "lock_all" => claims::lock_all(arguments).boxed(),
        "campaign" => claims::campaign(arguments).boxed(),
        "candidacy" => async { Ok(candidacy::open()) }.boxed(),
        "campaign_state" => async move { candidacy::state(arguments) }.boxed(),
        "obstacle" => async move { candidacy::obstacle(arguments) }.boxed(),
        "once" => claims::once(arguments).boxed(),
        "proclaim" => hold::proclaim(arguments).boxed(),
        "sleep" => hold::sleep(arguments).boxed(),
        "stopping" => hold::stopping(arguments).boxed(),
        "ended" => hold::ended(arguments).boxed(),
        "released" => hold::released(arguments).boxed(),
        "fence" => async move { fence::statements(arguments) }.boxed(),
        "fence_error" => async move { fence::explain(arguments) }.boxed(),

        "holders" => holders::list(arguments).boxed(),
        "revoke" => holders::revoke(arguments).boxed(),
        "leader" => streams::leader(arguments).boxed(),
        "observe" => async move { streams::observe(arguments) }.boxed(),
        "watch" => async move { streams::watch(arguments) }.boxed(),
        "next" => streams::next(arguments).boxed(),
        "stop" => streams::stop(arguments).boxed(),

        "view" => async move { view::open(arguments) }.boxed(),
        "view_read" => async move { view::read(arguments) }.boxed(),
        "view_reach" => view::reach(arguments).boxed(),
        "view_changed" => view::changed(arguments).boxed(),
        "view_close" => async move { view::close(arguments) }.boxed(),

        unknown => unreachable!("the package asked for the unknown operation `{unknown}`"),
    }
}
