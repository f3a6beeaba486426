//! The extras' commands as a tree of types. Each file also holds its commands' help texts.

use clap::Subcommand;
pub use ringfence_cli_base::args::{RunArgs, TtlArgs};

pub use crate::values::{any_number, duration, name, number, positive_duration};

pub mod gateway;
pub mod saga;
pub mod service;
pub mod shards;
pub mod stream;

/// The top-level commands of the extras.
#[derive(Debug, Subcommand)]
pub enum Extra {
    /// Numbered shares of work, spread evenly over a fleet: run, show.
    #[command(subcommand)]
    Shards(shards::ShardsCommand),
    /// Workflows that survive the crash of a worker: work, start, list, show, retry, skip, undo.
    #[command(subcommand)]
    Saga(saga::SagaCommand),
    /// Event streams: append, read, follow, parked, list, trim, lag, reset.
    #[command(subcommand)]
    Stream(stream::StreamCommand),
    /// Service registry: run a command as an instance, list instances.
    #[command(subcommand)]
    Service(service::ServiceCommand),
    /// Show the circuit breaker and the limits on calls to a service, or override the breaker.
    #[command(after_help = service::UPSTREAM_HELP)]
    Upstream(service::UpstreamArgs),
    /// Forward HTTP requests to services, according to routes that are stored in the cluster.
    #[command(after_help = gateway::HELP)]
    Gateway(Box<gateway::GatewayArgs>),
}

impl Extra {
    /// Whether the command holds claims of its own. It then handles signals, so that it can release
    /// them.
    pub fn holds_claims(&self) -> bool {
        match self {
            Self::Shards(shards::ShardsCommand::Run(_))
            | Self::Saga(saga::SagaCommand::Work(_))
            | Self::Stream(stream::StreamCommand::Follow(stream::FollowArgs { consumer: Some(_), .. }))
            | Self::Service(service::ServiceCommand::Run(_)) => true,
            Self::Gateway(args) => args.command.is_none(),
            _ => false,
        }
    }
}
