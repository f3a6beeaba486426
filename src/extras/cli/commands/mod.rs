//! The commands, with one file or folder for each.

mod gateway;
mod saga;
mod service;
mod shards;
mod stream;
mod upstream;

use crate::args::Extra;
use crate::context::{Context, Done};

/// Runs a command of the extras, and returns its exit code.
pub async fn run(context: &Context, command: Extra) -> Done {
    if command.holds_claims() {
        context.enclosing.require_held().await?;
    }
    match command {
        Extra::Shards(command) => shards::run(context, command).await,
        Extra::Saga(command) => saga::run(context, command).await,
        Extra::Stream(command) => stream::run(context, command).await,
        Extra::Service(command) => service::run(context, command).await,
        Extra::Upstream(args) => upstream::run(context, args).await,
        Extra::Gateway(args) => gateway::run(context, *args).await,
    }
}
