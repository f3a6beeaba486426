//! `ringfence gateway …`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, Subcommand};

use super::{TtlArgs, duration, name, number, positive_duration, service::trimmed};

/// The help below the options.
pub const HELP: &str = "\
All gateways with the same NAME share their routes, and follow changes at once. While the cluster
is unreachable, they keep the last routes and instances.

Examples:
  ringfence gateway route put shop/front bank --path /bank --to shop/bank --strip
  ringfence gateway shop/front --listen 127.0.0.1:8080";

fn file() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().try_map(|typed| ringfence_input::typed::file(&typed).map_err(|why| why.to_string()))
}

fn calls(text: &str) -> Result<u32, String> {
    number(1..=u32::MAX.into())(text)
}

fn fraction(text: &str) -> Result<f64, String> {
    let text = crate::values::bare(text);
    let (digits, whole) = text.strip_suffix('%').map_or((text, 1.0), |percent| (percent.trim(), 100.0));
    digits.parse().map(|part: f64| part / whole).map_err(|_| "write a fraction such as 0.5, or 50%".to_owned())
}

/// `gateway`.
#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true)]
pub struct GatewayArgs {
    #[command(subcommand)]
    pub command: Option<GatewayCommand>,
    /// Name under which the routes are stored.
    #[arg(required = true, value_parser = name())]
    pub name: Option<String>,
    /// Address for requests.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8080", value_parser = trimmed)]
    pub listen: String,
    /// Address for /health, /prometheus and /traefik. Keep it private: it asks for no token.
    #[arg(long, value_name = "HOST:PORT", value_parser = trimmed)]
    pub admin: Option<String>,
    /// Serve HTTPS with this certificate chain, in PEM.
    #[arg(long, value_name = "FILE", requires = "listen_key", value_parser = file())]
    pub listen_cert: Option<PathBuf>,
    /// The key of that certificate.
    #[arg(long, value_name = "FILE", requires = "listen_cert", value_parser = file())]
    pub listen_key: Option<PathBuf>,
    /// Public keys for routes with --jwt, as PEM or JWKS. The gateway follows changes of the file.
    #[arg(long, value_name = "FILE", requires_all = ["jwt_issuer", "jwt_audience"], value_parser = file())]
    pub jwt_keys: Option<PathBuf>,
    /// The `iss` that tokens must have.
    #[arg(long, value_name = "ISS", requires = "jwt_keys", value_parser = trimmed)]
    pub jwt_issuer: Option<String>,
    /// The `aud` that tokens must have.
    #[arg(long, value_name = "AUD", requires = "jwt_keys", value_parser = trimmed)]
    pub jwt_audience: Option<String>,
    /// Trust the X-Forwarded-* headers of requests. Use it if only your own proxy can connect.
    #[arg(long)]
    pub behind_proxy: bool,
    /// Prefer the instances in this zone.
    #[arg(long, value_parser = trimmed)]
    pub zone: Option<String>,
    /// Time for requests to finish after TERM.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub grace: Duration,
    #[command(flatten)]
    pub ttl: TtlArgs,
}

/// The nouns below `gateway`.
#[derive(Debug, Subcommand)]
pub enum GatewayCommand {
    /// The stored routes: put, list, delete.
    #[command(subcommand, alias = "routes")]
    Route(RouteCommand),
}

/// The verbs of `gateway route`.
#[derive(Debug, Subcommand)]
pub enum RouteCommand {
    /// Create a route, or replace it as a whole.
    #[command(after_help = "\
The route with the longest matching path gets a request. The breaker and the limits belong to the
upstream: the strictest of its routes applies, to all gateways together.

Examples:
  ringfence gateway route put shop/front bank --path /bank --to shop/bank --strip --breaker 0.5
  ringfence gateway route put shop/front api --path /api --to shop/api --jwt --cors https://shop.example
  ringfence gateway route put shop/out post --path / --to shop/post --at https://parcels.example --per-second 100")]
    Put(Box<RoutePutArgs>),
    /// List the routes of a gateway.
    #[command(after_help = "Examples:\n  ringfence gateway route list shop/front")]
    List {
        /// Name of the gateway.
        #[arg(value_parser = name())]
        name: String,
    },
    /// Delete a route.
    #[command(after_help = "Examples:\n  ringfence gateway route delete shop/front bank")]
    Delete {
        /// Name of the gateway.
        #[arg(value_parser = name())]
        name: String,
        /// Name of the route.
        route: String,
    },
}

/// `gateway route put`.
#[derive(Debug, Args)]
pub struct RoutePutArgs {
    /// Name of the gateway.
    #[arg(value_parser = name())]
    pub name: String,
    /// Name of the route.
    pub route: String,
    /// Match this path and all below it.
    #[arg(long, value_parser = trimmed)]
    pub path: String,
    /// Match only requests for this host.
    #[arg(long, value_parser = trimmed)]
    pub host: Option<String>,
    /// Name of the upstream.
    #[arg(long, value_name = "SERVICE", value_parser = trimmed)]
    pub to: String,
    /// Call these addresses instead of registered instances.
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', value_parser = trimmed)]
    pub at: Vec<String>,
    /// Remove --path from the forwarded request.
    #[arg(long)]
    pub strip: bool,
    /// Time for an instance to begin its response; 30s by default.
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    pub within: Option<Duration>,
    /// Open the breaker when this fraction of the calls fails.
    #[arg(long, value_name = "FRACTION", value_parser = fraction)]
    pub breaker: Option<f64>,
    /// Limit the fleet's concurrent calls.
    #[arg(long, value_name = "N", value_parser = calls)]
    pub at_once: Option<u32>,
    /// Limit the fleet's calls a second.
    #[arg(long, value_name = "N", value_parser = calls)]
    pub per_second: Option<u32>,
    /// Rate of each gateway while it can't reach the cluster; without it, no call passes then.
    #[arg(long, value_name = "N", requires = "per_second", value_parser = calls)]
    pub local_per_second: Option<u32>,
    /// Require a valid bearer token.
    #[arg(long)]
    pub jwt: bool,
    /// Let pages from these origins call the route; '*' for all.
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',', value_parser = trimmed)]
    pub cors: Vec<String>,
    /// Let those pages send cookies.
    #[arg(long, requires = "cors")]
    pub cors_credentials: bool,
}
