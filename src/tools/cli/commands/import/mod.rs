//! Imports data from a running etcd or ZooKeeper. The module `zookeeper` imports from ZooKeeper,
//! and the rest of this file imports from etcd.
//!
//! The etcd import uses etcd's API for both etcd and the cluster (`server`). That way leases keep
//! their ids, and lock holders and waiters keep their order. The import works in these steps:
//!
//! 1. It writes a marker key (`mark`), which reserves the cluster's keys until the import ends.
//!    Another import can take over by overwriting the marker key.
//! 2. It raises the cluster's revision above etcd's revision (`revisions`).
//! 3. It compares all keys (`compare`), and writes the differences (`writer`).
//! 4. It copies each later change (`follow`).
//! 5. To switch, it compares all keys until both sides are equal, and waits until no client renews
//!    their leases in etcd (`held`).
//!
//! Meanwhile the import renews the copied leases (`leases`). After a failure, it compares all keys
//! again.

mod access;
mod attempts;
mod compare;
mod error;
mod follow;
mod held;
mod leases;
mod mark;
mod order;
mod report;
mod revisions;
mod server;
mod writer;
mod zookeeper;

use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::time::Instant;

use ringfence_client::Client;
use ringfence_client::environment::endpoints::Endpoints;
use ringfence_tls::Connector;

use self::attempts::{CONNECT_TIMEOUT, connector, repeat};
use self::compare::{Scope, compare};
use self::error::ImportError;
use self::follow::{Until, follow, still_written};
use self::leases::Leases;
use self::mark::Mark;
use self::report::{Compared, Report};
use self::server::{Auth, Member, Server};
use self::writer::Writer;
use super::access::read_password;
use crate::args::access::PasswordArgs;
use crate::args::import::{EtcdArgs, ImportCommand};
use crate::context::{Context, Done};
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, escape};

/// How often a switch copies etcd's last changes, before it gives up.
const ROUNDS_MAX: usize = 3;

/// Runs an `import` subcommand.
pub async fn run(context: &Context, command: ImportCommand) -> Done {
    match command {
        ImportCommand::Etcd(args) => run_etcd(context, args).await,
        ImportCommand::Zookeeper(args) => zookeeper::run(context, args).await,
    }
}

async fn run_etcd(context: &Context, args: EtcdArgs) -> Done {
    let (etcd, cluster) = (etcd(&args)?, cluster(context)?);
    let scope = Scope::of(args.prefix.as_bytes());
    let import = Import {
        etcd,
        cluster,
        client: context.client.clone(),
        scope,
        report: Report::new(context.output, "keys"),
        args,
    };
    let words = match import.args.allow_incomplete {
        true => {
            "all keys but the refused ones are here, and etcd no longer changes: start the writers with the new endpoints"
        }
        false => "all keys are here, and etcd no longer changes: start the writers with the new endpoints",
    };
    repeat(import.args.switch, &import.report, words, async |mark| import.attempt(mark).await).await
}

/// An import from etcd: its source, its destination and its settings.
struct Import {
    etcd: Server,
    cluster: Server,
    /// A native client of the cluster, for calls that etcd's API lacks.
    client: Client,
    scope: Scope,
    report: Report,
    args: EtcdArgs,
}

impl Import {
    /// Makes one attempt: compares all keys, and then follows etcd's changes. Returns `Ok` only
    /// after `--switch` has completed the import.
    async fn attempt(&self, mark: &mut Option<Mark>) -> Result<(), ImportError> {
        let (etcd, cluster) = (self.etcd.connect().await?, self.cluster.connect().await?);
        let mark = match *mark {
            Some(mark) => {
                mark.check(&cluster).await?;
                mark
            }
            None => *mark.insert(self.begin(&etcd, &cluster).await?),
        };
        revisions::advance(&self.client, &etcd, &cluster, &self.report).await?;
        let leases = Leases::new(&etcd, &cluster, self.args.prefix.is_empty());
        leases.poll().await?;
        let mut writer = Writer::new(&cluster, mark, &leases, &self.report);
        let copied = async {
            let compared = compare(&etcd, &self.scope, &mut writer).await?;
            self.report.copied(&compared, leases.count())?;
            if !self.args.switch {
                return follow(&etcd, &self.scope, compared.revision + 1, &mut writer, Until::Stopped).await.map(drop);
            }
            let last = self.await_holders(&etcd, compared, &mut writer).await?;
            self.refuse_incomplete(&last)?;
            // Renew all leases, so that clients have a full TTL to move to the cluster.
            leases.renew(true).await?;
            mark.remove(&cluster).await
        };
        tokio::select! {
            biased;
            done = copied => done,
            error = leases.keep() => Err(error),
        }
    }

    /// Returns a comparison that has found both sides equal, once no client renews a key's lease.
    async fn await_holders(
        &self,
        etcd: &Member,
        mut last: Compared,
        writer: &mut Writer<'_>,
    ) -> Result<Compared, ImportError> {
        let began = Instant::now();
        let mut has_waited = false;
        loop {
            last = self.settle(etcd, last, writer).await?;
            if self.args.allow_held {
                return Ok(last);
            }
            let Some(held) = last.leased.held(etcd).await? else { return Ok(last) };
            let why = format!("etcd's clients may still renew {held}");
            if began.elapsed() >= self.args.wait {
                let step = "stop these clients, and run the command again after half of their leases' TTL; with \
                            --allow-held their locks can have a second owner here";
                return Err(Failure::new(exit::REFUSED, "STILL_HELD", why).next(step).into());
            }
            if !std::mem::replace(&mut has_waited, true) {
                self.report.waits(&why)?;
            }
        }
    }

    /// Copies etcd's last changes. Returns a comparison that has found both sides equal, and has
    /// seen every change up to the moment when etcd was quiet.
    async fn settle(
        &self,
        etcd: &Member,
        mut last: Compared,
        writer: &mut Writer<'_>,
    ) -> Result<Compared, ImportError> {
        for _ in 0..ROUNDS_MAX {
            let changes = follow(etcd, &self.scope, last.revision + 1, writer, Until::Quiet).await?;
            if changes > 0 || !last.found_equal() {
                last = compare(etcd, &self.scope, writer).await?;
            }
            if last.found_equal() {
                return Ok(last);
            }
            self.report.copied(&last, writer.leases.count())?;
        }
        Err(still_written())
    }

    fn refuse_incomplete(&self, Compared { keys, refused, .. }: &Compared) -> Result<(), Failure> {
        if *refused == 0 || self.args.allow_incomplete {
            return Ok(());
        }
        let named = self.report.name_refused(*refused);
        let why = format!("{refused} of etcd's {} keys couldn't be copied: {named}", keys + refused);
        let step = "keep the writers on etcd. Fix the causes listed above and run the command again, or accept them \
                    with --allow-incomplete";
        Err(Failure::new(exit::REFUSED, "INCOMPLETE", why).next(step))
    }

    /// Writes the marker key that reserves the cluster's keys. Fails if clients or another import
    /// already own those keys.
    async fn begin(&self, etcd: &Member, cluster: &Member) -> Result<Mark, ImportError> {
        let source = Object::new().field("from", format!("{:016x}", etcd.cluster));
        let source = source.bytes("prefix", self.args.prefix.as_bytes()).to_line();
        let refused = |reason, why: String, step| Failure::new(exit::REFUSED, reason, why).next(step);
        match Mark::find(cluster).await? {
            _ if self.args.replace => {}
            Some(mark) if mark.value == source.as_bytes() => {}
            Some(mark) => {
                let why = format!("another import into this cluster hasn't ended: {}", escape(&mark.value));
                let step = "end it with --switch, or replace it with --replace";
                return Err(refused("IMPORT_RUNNING", why, step).into());
            }
            None => {
                let (keys, _) = self.scope.count(cluster).await?;
                if keys > 0 {
                    let why = format!("the cluster has {keys} keys already, which an import would replace");
                    let step = "import into an empty cluster, or only a --prefix that is free here; --replace deletes these keys";
                    return Err(refused("NOT_EMPTY", why, step).into());
                }
            }
        }
        let users = if self.args.users { Some(access::Plan::read(etcd, &self.client).await?) } else { None };
        let mark = Mark::write(cluster, &source).await?;
        if mark.check(etcd).await.is_ok() {
            mark.remove(cluster).await?;
            return Err(Failure::usage("--from and --endpoints name the same cluster").into());
        }
        self.report.begins(etcd)?;
        if let Some(users) = users {
            users.copy(&self.client, &self.report).await?;
        } else if access::has_users(etcd).await {
            self.report.left_out("users and roles: --users copies them, without passwords, which can't be read")?;
        }
        Ok(mark)
    }
}

/// Returns the connection settings for the source.
fn etcd(args: &EtcdArgs) -> Result<Server, Failure> {
    let tls = connector(args.from_cacert.as_ref(), args.from_cert.as_ref().zip(args.from_cert_key.as_ref()))?;
    if tls.is_none() && args.from.0.iter().any(|endpoint| endpoint.starts_with("https:")) {
        return Err(Failure::usage(
            "a member with https in --from needs --from-cacert, the CAs of etcd's certificates",
        ));
    }
    let auth = match &args.from_user {
        None => Auth::None,
        Some(user) => {
            let file = PasswordArgs { password_file: args.from_password_file.clone() };
            Auth::Password { user: user.clone(), password: read_password(&file, user, false)? }
        }
    };
    Ok(server("etcd", &args.from, tls, auth))
}

/// Returns the connection settings for the destination.
fn cluster(context: &Context) -> Result<Server, Failure> {
    let files = &context.tls;
    let tls = connector(files.cacert.as_ref(), files.cert.as_ref().zip(files.cert_key.as_ref()))?;
    Ok(server("the cluster", &context.endpoints, tls, Auth::Like(context.client.clone())))
}

fn server(name: &'static str, endpoints: &Endpoints, tls: Option<Connector>, auth: Auth) -> Server {
    let endpoints = if tls.is_some() { endpoints.with_tls().0 } else { endpoints.0.clone() };
    Server { name, endpoints, tls, auth: Arc::new(auth), connect_timeout: CONNECT_TIMEOUT }
}
