//! `ringfence gateway`: runs the gateway, and manages its stored routes.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use ringfence_gateway::{Gateway, GatewayOptions, Issuer, Route, RouteRecord, Routes};
use ringfence_tls::{Acceptor, Group, Source};
use serde_json::{Map, Value};
use tokio::net::TcpListener;

use crate::args::gateway::{GatewayArgs, GatewayCommand, Keys, RouteCommand, RouteOptions, RoutePutArgs};
use crate::context::{Context, Done};
use crate::errors::to_failure;
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, Table, escape, ms};
use crate::signals::{Signals, exit_code};

/// Maximum size of a route file. It is well above the limit for a stored route, so that an
/// oversized route fails the stored route's size check, which has a clearer message.
const FILE_BYTES_MAX: u64 = 1 << 20;
const DRAIN_DEFAULT: Duration = Duration::from_secs(1);

/// Runs the gateway, or a `gateway route` subcommand.
pub async fn run(context: &Context, args: GatewayArgs) -> Done {
    let Some(GatewayCommand::Route(command)) = args.command else { return serve(context, args).await };
    match command {
        RouteCommand::Put(args) => put(context, *args).await?,
        RouteCommand::List { name } => list(context, &name).await?,
        RouteCommand::Delete { name, route } => {
            Routes::of(&context.client, &name).map_err(to_failure)?.delete(&route).await.map_err(to_failure)?;
            let object = || Object::new().field("route", route.as_str()).field("deleted", true);
            context.output.either(object, || format!("deleted the route {}", escape(route.as_bytes())))?;
        }
    }
    Ok(exit::DONE)
}

async fn serve(context: &Context, args: GatewayArgs) -> Done {
    let mut signals = Signals::new()?;
    crate::output::log::start(context.output.is_json());
    ringfence_listen::open_files::raise_limit();
    let (name, options) = (args.name.as_deref().unwrap_or_default(), options(&args)?);
    let scheme = if options.tls.is_some() { "https" } else { "http" };
    let mut gateway = tokio::select! {
        biased;
        signal = signals.next_end() => return Ok(exit_code(signal as i32)),
        gateway = Gateway::open(&context.client, name, options) => gateway.map_err(to_failure)?,
    };
    if let Some(Keys::Url(url)) = &args.jwt_keys {
        gateway = gateway.with_key_url(url).map_err(|error| Failure::usage(format!("--jwt-keys: {error}")))?;
    }
    gateway = match &args.access_log {
        None => gateway,
        Some(file) if file == Path::new("-") => gateway.with_access_log(std::io::stdout()),
        Some(file) => {
            let opened = File::options().create(true).append(true).open(file);
            gateway.with_access_log(opened.map_err(|it| Failure::io(&format!("--access-log {}", file.display()), &it))?)
        }
    };
    let gateway = gateway.with_drain(args.drain.or(args.admin.as_ref().map(|_| DRAIN_DEFAULT)).unwrap_or_default());
    let (listener, address) = bind("--listen", &args.listen).await?;
    let (admin, admin_address) = match &args.admin {
        Some(admin) => Some(bind("--admin", admin).await?).unzip(),
        None => (None, None),
    };
    let lists = admin_address.as_ref().map(|admin| format!(", with health and lists on http://{admin}"));
    context.output.announce(
        || Object::new().field("name", name).field("listen", address.as_str()).field("admin", admin_address),
        || format!("{name} listens on {scheme}://{address}{}", lists.unwrap_or_default()),
    );
    let warn = |problem: &str| tracing::warn!("{}", escape(problem.as_bytes()));
    gateway.serve(listener, admin, warn, async { _ = signals.next_end().await }).await;
    Ok(exit::DONE)
}

fn issuer(args: &GatewayArgs) -> Result<Option<Issuer>, Failure> {
    let Some((name, audience)) = args.jwt_issuer.as_ref().zip(args.jwt_audience.as_ref()) else { return Ok(None) };
    let issuer = match &args.jwt_keys {
        Some(Keys::File(file)) => Issuer::new(file, name, audience, &[]).map_err(|error| {
            Failure::usage(format!("--jwt-keys: {error}"))
                .next("give public keys here, and a secret for HS256 with --jwt-secret")
        })?,
        Some(Keys::Url(_)) | None => Issuer::without_keys(name, audience),
    };
    match &args.jwt_secret {
        None => Ok(Some(issuer)),
        // Don't quote the argument, which may be the secret itself.
        Some(file) if !file.exists() => Err(Failure::usage("--jwt-secret: there is no such file")
            .next("save the secret in a file, and give that file's path")),
        Some(file) => {
            issuer.with_secret(file).map(Some).map_err(|error| Failure::usage(format!("--jwt-secret: {error}")))
        }
    }
}

fn options(args: &GatewayArgs) -> Result<GatewayOptions, Failure> {
    let identity = args.listen_cert.clone().map(Source::File).zip(args.listen_key.clone().map(Source::File));
    let tls = identity.is_some().then(|| Acceptor::new(Group { identity, ca: None, member: None }));
    Ok(GatewayOptions {
        issuer: issuer(args)?,
        tls: tls.transpose().map_err(|error| Failure::usage(format!("--listen-cert: {error}")))?,
        behind_proxy: args.behind_proxy,
        zone: args.zone.clone(),
        ttl: args.ttl.ttl,
        grace: args.grace,
    })
}

/// Binds a listener. Also returns the bound address, which differs from the given address if the
/// given port is 0.
async fn bind(option: &str, address: &str) -> Result<(TcpListener, String), Failure> {
    let failed = |error| {
        Failure::io(&format!("{option} {address:?}"), &error)
            .next("give a free port on this machine, such as 127.0.0.1:8080, or 0.0.0.0:8080 for all networks")
    };
    let listener = ringfence_listen::bind(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound.to_string()))
}

fn record(options: RouteOptions) -> RouteRecord {
    let mut route = RouteRecord::from(Route {
        path: options.path.unwrap_or_default(),
        host: options.host,
        to: options.to.unwrap_or_default(),
        at: options.at,
        strip: options.strip,
        within_ms: options.within.map(ms),
        breaker: options.breaker,
        at_once: options.at_once,
        per_second: options.per_second,
        local_per_second: options.local_per_second,
        jwt: options.jwt,
        cors: options.cors,
        cors_credentials: options.cors_credentials,
    });
    route.methods = options.method;
    route.scopes = options.scope;
    for (name, value) in options.claim {
        if let Value::Array(allowed) = route.claims.entry(name).or_insert(Value::Array(Vec::new())) {
            allowed.push(value.into());
        }
    }
    route.consumer_per_minute = options.consumer_per_minute;
    route.keep_host = options.keep_host;
    route.set_request_headers = options.set_request_header.into_iter().collect();
    route.remove_request_headers = options.remove_request_header;
    route.set_response_headers = options.set_response_header.into_iter().collect();
    route.remove_response_headers = options.remove_response_header;
    route.cache = options.cache;
    route.idle_ms = options.idle.map(ms);
    route
}

async fn put(context: &Context, args: RoutePutArgs) -> Result<(), Failure> {
    let routes = Routes::of(&context.client, &args.name).map_err(to_failure)?;
    let route = match &args.file {
        None => record(args.options),
        Some(file) => {
            let name = if file == Path::new("-") { "standard input".to_owned() } else { file.display().to_string() };
            let bytes = ringfence_input::read(file, FILE_BYTES_MAX).map_err(|error| Failure::io(&name, &error))?;
            let refusal = |why| Failure::usage(format!("{name}: {why}")).next("nothing was stored; correct the JSON");
            routes.read(&bytes).map_err(refusal)?
        }
    };
    routes.put_record(&args.route, &route).await.map_err(to_failure)?;
    if route.at.is_empty() && ringfence_patterns::check_address(&route.to).is_ok() {
        context.output.warn("--to names a registered service; to call an address, give it with --at");
    }
    print(context, &[(args.route, Ok(route))])
}

async fn list(context: &Context, name: &str) -> Result<(), Failure> {
    print(context, &Routes::of(&context.client, name).map_err(to_failure)?.records().await.map_err(to_failure)?)
}

type Row = (String, Result<RouteRecord, String>);

fn fields(route: &Result<RouteRecord, String>) -> Map<String, Value> {
    match route {
        Ok(route) => serde_json::json!(route).as_object().cloned().unwrap_or_default(),
        Err(why) => Map::from_iter([("invalid".to_owned(), why.as_str().into())]),
    }
}

fn print(context: &Context, routes: &[Row]) -> Result<(), Failure> {
    let object = |(name, route): &Row| {
        let named = Object::new().field("route", name.as_str());
        fields(route).into_iter().fold(named, |object, (field, value)| object.field(&field, value))
    };
    let table = Table::<Row> {
        header: &["ROUTE", "HOST", "PATH", "TO", "SETTINGS"],
        row: |(name, route)| {
            let mut fields = fields(route);
            let [host, path, to] = ["host", "path", "to"]
                .map(|column| fields.shift_remove(column).as_ref().and_then(Value::as_str).unwrap_or("-").to_owned());
            let settings = fields.iter().map(|(field, value)| match value {
                Value::Bool(true) => field.clone(),
                Value::String(text) => format!("{field}: {text}"),
                _ => format!("{field}={value}"),
            });
            let settings = settings.collect::<Vec<_>>().join(" ");
            [name, &host, &path, &to, &settings].map(|cell| escape(cell.as_bytes())).into()
        },
    };
    context.output.rows(routes, object, &table, "there are no routes")
}
