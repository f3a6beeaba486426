//! `ringfence gateway`: serves the stored routes, and changes them.

use ringfence_gateway::{Gateway, GatewayOptions, Issuer, Route, Routes};
use ringfence_tls::{Acceptor, Group, Source};
use serde_json::{Map, Value};
use tokio::net::TcpListener;

use crate::args::gateway::{GatewayArgs, GatewayCommand, RouteCommand, RoutePutArgs};
use crate::context::{Context, Done};
use crate::exit;
use crate::failure::Failure;
use crate::output::{Object, Table, escape};
use crate::signals::{Signals, exit_code};

/// Serves, or runs a verb of `route`.
pub async fn run(context: &Context, args: GatewayArgs) -> Done {
    let Some(GatewayCommand::Route(command)) = args.command else { return serve(context, args).await };
    match command {
        RouteCommand::Put(args) => put(context, *args).await?,
        RouteCommand::List { name } => list(context, &name).await?,
        RouteCommand::Delete { name, route } => {
            Routes::of(&context.client, &name)?.delete(&route).await?;
            let object = || Object::new().field("route", route.as_str()).field("deleted", true);
            context.output.either(object, || format!("deleted the route {}", escape(route.as_bytes())))?;
        }
    }
    Ok(exit::DONE)
}

async fn serve(context: &Context, args: GatewayArgs) -> Done {
    let mut signals = Signals::new()?;
    let (name, options) = (args.name.as_deref().unwrap_or_default(), options(&args)?);
    let scheme = if options.tls.is_some() { "https" } else { "http" };
    let gateway = tokio::select! {
        biased;
        signal = signals.next_end() => return Ok(exit_code(signal as i32)),
        gateway = Gateway::open(&context.client, name, options) => gateway?,
    };
    let (listener, address) = bind("--listen", &args.listen).await?;
    let (admin, admin_address) = match &args.admin {
        Some(admin) => Some(bind("--admin", admin).await?).unzip(),
        None => (None, None),
    };
    let lists = admin_address.as_ref().map(|admin| format!(", with health and lists on http://{admin}"));
    context.output.either(
        || Object::new().field("name", name).field("listen", address.as_str()).field("admin", admin_address),
        || format!("{name} listens on {scheme}://{address}{}", lists.unwrap_or_default()),
    )?;
    let warn = |problem: &str| context.output.warn(&escape(problem.as_bytes()));
    gateway.serve(listener, admin, warn, async { _ = signals.next_end().await }).await;
    Ok(exit::DONE)
}

fn options(args: &GatewayArgs) -> Result<GatewayOptions, Failure> {
    let jwt = args.jwt_keys.as_ref().zip(args.jwt_issuer.as_ref().zip(args.jwt_audience.as_ref()));
    let issuer = jwt.map(|(keys, (issuer, audience))| Issuer::new(keys, issuer, audience, &[]));
    let identity = args.listen_cert.clone().map(Source::File).zip(args.listen_key.clone().map(Source::File));
    let tls = identity.is_some().then(|| Acceptor::new(Group { identity, ca: None, member: None }));
    Ok(GatewayOptions {
        issuer: issuer.transpose().map_err(|error| Failure::usage(format!("--jwt-keys: {error}")))?,
        tls: tls.transpose().map_err(|error| Failure::usage(format!("--listen-cert: {error}")))?,
        behind_proxy: args.behind_proxy,
        zone: args.zone.clone(),
        ttl: args.ttl.ttl,
        grace: args.grace,
    })
}

/// Also returns the bound address, which differs from the given one for port 0.
async fn bind(option: &str, address: &str) -> Result<(TcpListener, String), Failure> {
    let failed = |error| {
        Failure::io(&format!("{option} {address:?}"), &error)
            .next("give a free port on this machine, such as 127.0.0.1:8080, or 0.0.0.0:8080 for all networks")
    };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound.to_string()))
}

async fn put(context: &Context, args: RoutePutArgs) -> Result<(), Failure> {
    let route = Route {
        path: args.path,
        host: args.host,
        to: args.to,
        at: args.at,
        strip: args.strip,
        within_ms: args.within.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
        breaker: args.breaker,
        at_once: args.at_once,
        per_second: args.per_second,
        local_per_second: args.local_per_second,
        jwt: args.jwt,
        cors: args.cors,
        cors_credentials: args.cors_credentials,
    };
    Routes::of(&context.client, &args.name)?.put(&args.route, &route).await?;
    if route.at.is_empty() && ringfence_patterns::check_address(&route.to).is_ok() {
        context.output.warn("--to names a registered service; to call an address, give it with --at");
    }
    print(context, &[(args.route, Ok(route))])
}

async fn list(context: &Context, name: &str) -> Result<(), Failure> {
    print(context, &Routes::of(&context.client, name)?.list().await?)
}

type Row = (String, Result<Route, String>);

fn fields(route: &Result<Route, String>) -> Map<String, Value> {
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
