//! The arguments of `ringfence gateway`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand};

use super::service::trimmed;
use crate::args::{TtlArgs, duration, name, number, positive_duration};

/// The text that `--help` prints after the options.
pub const HELP: &str = "\
All gateways with the same NAME share their routes, and follow changes at once. While the cluster
is unreachable, they keep the last routes and instances.

Examples:
  ringfence gateway route put shop/front bank --path /bank --to shop/bank --strip
  ringfence gateway shop/front --listen 127.0.0.1:8080";

pub(crate) fn file() -> impl TypedValueParser<Value = PathBuf> {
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

fn pair(separator: char, example: &'static str) -> impl Fn(&str) -> Result<(String, String), String> + Clone {
    move |text| {
        let (name, value) = text.split_once(separator).ok_or_else(|| format!("write it as {example}"))?;
        Ok((name.trim().to_owned(), value.trim().to_owned()))
    }
}

/// Where the public keys for verifying JWTs come from.
#[derive(Clone, Debug)]
pub enum Keys {
    File(PathBuf),
    Url(String),
}

fn keys() -> impl TypedValueParser<Value = Keys> {
    OsStringValueParser::new().try_map(|typed| match typed.to_str().filter(|text| text.contains("://")) {
        Some(url) => Ok(Keys::Url(crate::values::bare(url).to_owned())),
        None => ringfence_input::typed::file(&typed).map(Keys::File).map_err(|why| why.to_string()),
    })
}

/// The arguments of `gateway`.
#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true)]
#[command(group(ArgGroup::new("jwt_source").multiple(true).args(["jwt_keys", "jwt_secret"])))]
pub struct GatewayArgs {
    #[command(subcommand)]
    pub command: Option<GatewayCommand>,
    /// Name under which the routes are stored.
    #[arg(required = true, value_parser = name())]
    pub name: Option<String>,
    /// Address for requests.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8080", value_parser = trimmed)]
    pub listen: String,
    /// Address for /health, /metrics, /prometheus and /traefik. These paths need no authentication,
    /// so keep the address private.
    #[arg(long, value_name = "HOST:PORT", value_parser = trimmed)]
    pub admin: Option<String>,
    /// Serve HTTPS with this certificate chain, in PEM.
    #[arg(long, value_name = "FILE", requires = "listen_key", value_parser = file())]
    pub listen_cert: Option<PathBuf>,
    /// The private key for --listen-cert, in PEM.
    #[arg(long, value_name = "FILE", requires = "listen_cert", value_parser = file())]
    pub listen_key: Option<PathBuf>,
    /// Public keys for routes with --jwt, as a PEM or JWKS file, or a JWKS URL. The gateway reloads
    /// them when they change.
    #[arg(long, value_name = "FILE|URL", requires_all = ["jwt_issuer", "jwt_audience"], value_parser = keys())]
    pub jwt_keys: Option<Keys>,
    /// A file with the shared secret for HS256 tokens, of at least 32 bytes, or with a JWKS of
    /// `oct` keys. The gateway reloads it when it changes.
    #[arg(long, value_name = "FILE", requires_all = ["jwt_issuer", "jwt_audience"], value_parser = file())]
    pub jwt_secret: Option<PathBuf>,
    /// Required JWT issuer (`iss`).
    #[arg(long, value_name = "ISS", requires = "jwt_source", value_parser = trimmed)]
    pub jwt_issuer: Option<String>,
    /// Required JWT audience (`aud`).
    #[arg(long, value_name = "AUD", requires = "jwt_source", value_parser = trimmed)]
    pub jwt_audience: Option<String>,
    /// Trust the X-Forwarded-* headers of requests. Use this option only if nothing but your own
    /// proxy can connect.
    #[arg(long)]
    pub behind_proxy: bool,
    /// Prefer the instances in this zone.
    #[arg(long, value_parser = trimmed)]
    pub zone: Option<String>,
    /// Append one line of JSON for each request to this file; - for standard output.
    #[arg(long, value_name = "FILE", value_parser = file())]
    pub access_log: Option<PathBuf>,
    /// How long /health reports failure after TERM, before the port closes; 1s with --admin, else
    /// 0s.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub drain: Option<Duration>,
    /// Time for requests to finish after the port has closed.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub grace: Duration,
    #[command(flatten)]
    pub ttl: TtlArgs,
}

/// The subcommands of `gateway`.
#[derive(Debug, Subcommand)]
pub enum GatewayCommand {
    /// The stored routes: put, list, delete.
    #[command(subcommand)]
    Route(RouteCommand),
}

/// The subcommands of `gateway route`.
#[derive(Debug, Subcommand)]
pub enum RouteCommand {
    /// Create a route, or replace it as a whole.
    #[command(after_help = "\
The route with the longest matching path gets a request. The breaker and the limits belong to the
upstream: the strictest of its routes applies, to all gateways together.

Examples:
  ringfence gateway route put shop/front bank --path /bank --to shop/bank --strip --breaker 0.5
  ringfence gateway route put shop/front api --path /api --to shop/api --jwt --cors https://shop.example
  ringfence gateway route put shop/front users --path /api/users --method GET,POST --to shop/users --jwt --consumer-per-minute 100
  ringfence gateway route put shop/front users --file users.json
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

/// The arguments of `gateway route put`.
#[derive(Debug, Args)]
pub struct RoutePutArgs {
    /// Name of the gateway.
    #[arg(value_parser = name())]
    pub name: String,
    /// Name of the route.
    pub route: String,
    /// Read the whole route from this JSON file, and check it; - for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "RouteOptions", value_parser = file())]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub options: RouteOptions,
}

/// The settings of a route.
#[derive(Debug, Args)]
pub struct RouteOptions {
    /// Match this path and all paths below it.
    #[arg(long, required_unless_present = "file", value_parser = trimmed)]
    pub path: Option<String>,
    /// Match only these methods.
    #[arg(long, value_delimiter = ',', value_parser = trimmed)]
    pub method: Vec<String>,
    /// Match only requests for this host.
    #[arg(long, value_parser = trimmed)]
    pub host: Option<String>,
    /// Name of the upstream.
    #[arg(long, value_name = "SERVICE", required_unless_present = "file", value_parser = trimmed)]
    pub to: Option<String>,
    /// Call these addresses instead of registered instances.
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', value_parser = trimmed)]
    pub at: Vec<String>,
    /// Remove --path from the forwarded request.
    #[arg(long)]
    pub strip: bool,
    /// Timeout for an instance to begin its response; 30s by default.
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    pub within: Option<Duration>,
    /// Open the circuit breaker when this fraction of the calls fails.
    #[arg(long, value_name = "FRACTION", value_parser = fraction)]
    pub breaker: Option<f64>,
    /// Maximum number of concurrent calls, across all gateways.
    #[arg(long, value_name = "N", value_parser = calls)]
    pub at_once: Option<u32>,
    /// Maximum number of calls a second, across all gateways.
    #[arg(long, value_name = "N", value_parser = calls)]
    pub per_second: Option<u32>,
    /// Number of calls per second that each gateway allows while it can't reach the cluster. By
    /// default, none.
    #[arg(long, value_name = "N", requires = "per_second", value_parser = calls)]
    pub local_per_second: Option<u32>,
    /// Require a valid bearer token.
    #[arg(long)]
    pub jwt: bool,
    /// Require all these scopes in the token.
    #[arg(long, requires = "jwt", value_delimiter = ',', value_parser = trimmed)]
    pub scope: Vec<String>,
    /// Require this claim in the token. Repeat a name to allow several values.
    #[arg(long, value_name = "NAME=VALUE", requires = "jwt", value_parser = pair('=', "role=admin"))]
    pub claim: Vec<(String, String)>,
    /// Maximum number of requests per minute from each consumer, across all gateways. With --jwt, a
    /// consumer is a token's subject; otherwise it is a client address.
    #[arg(long, value_name = "N", value_parser = calls)]
    pub consumer_per_minute: Option<u32>,
    /// Let pages from these origins call the route; '*' for all.
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',', value_parser = trimmed)]
    pub cors: Vec<String>,
    /// Let the pages that --cors allows send cookies.
    #[arg(long, requires = "cors")]
    pub cors_credentials: bool,
    /// Send the client's Host header, instead of the instance's address.
    #[arg(long)]
    pub keep_host: bool,
    /// Set this header in requests.
    #[arg(long, value_name = "NAME: VALUE", value_parser = pair(':', "'X-Tenant: shop'"))]
    pub set_request_header: Vec<(String, String)>,
    /// Remove these headers from requests.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = trimmed)]
    pub remove_request_header: Vec<String>,
    /// Set this header in responses.
    #[arg(long, value_name = "NAME: VALUE", value_parser = pair(':', "'X-Frame-Options: DENY'"))]
    pub set_response_header: Vec<(String, String)>,
    /// Remove these headers from responses.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = trimmed)]
    pub remove_response_header: Vec<String>,
    /// Cache responses as their Cache-Control allows.
    #[arg(long)]
    pub cache: bool,
    /// Close a WebSocket or a response that is idle for this long; 5m by default.
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    pub idle: Option<Duration>,
}
