//! Imports the nodes of a running ZooKeeper ensemble.
//!
//! Each attempt connects to the ensemble (`source`), writes a key that reserves the cluster's nodes
//! for this import (`mark`), and raises the cluster's revision. Then the attempt walks the whole
//! tree and writes the differences (`copy`). After that, a recursive watch reports which nodes
//! change.
//!
//! The walk is repeated from time to time, because ACL changes cause no watch event, and old
//! ZooKeeper servers have no recursive watches. After a failure in the ensemble or the cluster, the
//! next attempt starts with a new walk.

mod connection;
mod copy;
mod enforcement;
mod mark;
mod nodes;
mod source;

use std::time::{Duration, Instant};

use ringfence_client::{Client, Error, SessionOptions};
use tokio::time::{sleep, timeout};

use self::connection::Dialer;
use self::copy::{Copier, Counts};
use self::mark::Reservation;
use self::source::Source;
use super::attempts::{CONNECT_TIMEOUT, connector, repeat};
use super::error::ImportError;
use super::report::Report;
use crate::args::access::PasswordArgs;
use crate::args::import::ZookeeperArgs;
use crate::commands::access::read_password;
use crate::context::{Context, Done};
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, Output, escape};
use crate::owner::owner;

/// Changes are gathered for this long, so that a node that changes often is read only once per
/// batch.
const ROUND: Duration = Duration::from_secs(1);
/// The shortest pause between two walks over the whole tree. The first constant applies if there is
/// a recursive watch, and the second if there is none.
const WALK_PAUSE_WATCHED: Duration = Duration::from_secs(30);
const WALK_PAUSE_UNWATCHED: Duration = Duration::from_secs(2);
/// The pause between walks is at least this multiple of the last walk's duration, to limit the load
/// on the source.
const WALK_PAUSE_FACTOR: u32 = 9;
/// `--switch` waits until the nodes have stayed unchanged for `QUIET`, and gives up after
/// `SETTLE_TIMEOUT`.
const QUIET: Duration = Duration::from_secs(2);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How far ahead of the source's zxid the cluster's revision is set: 1024 epochs. The epoch is the
/// upper 32 bits of a zxid.
const AHEAD: u64 = 1024 << 32;

pub async fn run(context: &Context, args: ZookeeperArgs) -> Done {
    let (output, client) = (context.output, &context.client);
    let import = Import { dialer: dialer(&args)?, client, output, report: Report::new(output, "nodes"), args };
    let words = "the import is complete, and ZooKeeper's nodes no longer change: start the clients with the new hosts";
    repeat(import.args.switch, &import.report, words, async |importer| import.attempt(importer).await).await
}

fn dialer(args: &ZookeeperArgs) -> Result<Dialer, Failure> {
    let tls = connector(args.from_cacert.as_ref(), args.from_cert.as_ref().zip(args.from_cert_key.as_ref()))?;
    if !args.from_password_file.is_empty() && args.from_password_file.len() != args.from_user.len() {
        return Err(Failure::usage("give one --from-password-file for each --from-user, in the same order"));
    }
    let mut logins = Vec::new();
    for (index, user) in args.from_user.iter().enumerate() {
        if user.contains(':') {
            return Err(Failure::usage("--from-user takes only the name; put the password into --from-password-file"));
        }
        let file = PasswordArgs { password_file: args.from_password_file.get(index).cloned() };
        logins.push(format!("{user}:{}", read_password(&file, user, false)?));
    }
    Ok(Dialer { hosts: args.from.hosts.clone(), tls, logins })
}

/// Lists the ephemeral nodes that a walk has found, for a message.
fn held(Counts { ephemeral, held, .. }: &Counts) -> String {
    let named = held.iter().map(|(path, session)| format!("{:.200} (session {session:#x})", escape(path.as_bytes())));
    let more = if *ephemeral > held.len() as u64 { ", and more" } else { "" };
    format!("ephemeral nodes, {ephemeral} in all: {}{more}", Vec::from_iter(named).join(", "))
}

/// Returns the failure that refuses `--switch` because the walk may have missed ephemeral nodes.
fn may_be_held(Counts { unchecked, unchecked_paths, .. }: &Counts) -> Failure {
    let named = Vec::from_iter(unchecked_paths.iter().map(|path| format!("{:.200}", escape(path.as_bytes()))));
    let more = if *unchecked > named.len() as u64 { ", and more" } else { "" };
    let why = format!(
        "ZooKeeper's clients may still hold ephemeral nodes at or below nodes that couldn't be read or copied, \
         {unchecked} in all: {}{more}",
        named.join(", ")
    );
    let step = "give a --from-user that may read them, or stop all of ZooKeeper's clients and add --allow-ephemeral; \
                a lock that is still held there can then have a second owner here";
    Failure::new(exit::REFUSED, "MAY_BE_HELD", why).next(step)
}

struct Import<'a> {
    dialer: Dialer,
    client: &'a Client,
    output: Output,
    report: Report,
    args: ZookeeperArgs,
}

impl Import<'_> {
    /// Makes one attempt to import. Returns `Ok` only after `--switch` has completed the import.
    /// `importer` is set to this process's id once the process has written the mark.
    async fn attempt(&self, importer: &mut Option<u64>) -> Result<(), ImportError> {
        let session = self.client.open_session(SessionOptions::new().owner(owner("import zookeeper"))).await?;
        let ZookeeperArgs { from, rate, switch, replace, .. } = &self.args;
        let done = async {
            // Check the mark before reading the source's zxid. In the other order, a running import
            // could record a newer zxid in the mark between the two reads, and the source would
            // seem to be behind the mark.
            let reservation = Reservation::check(&session, from, *importer, *replace).await?;
            let mut source = Source::open(&self.dialer, &from.path, !switch, *rate).await?;
            let done = self.copy(&mut source, reservation, importer).await;
            let _ = timeout(CONNECT_TIMEOUT, source.connection.close()).await;
            done
        };
        let done = done.await;
        let _ = timeout(CONNECT_TIMEOUT, session.close()).await;
        done
    }

    async fn copy(
        &self,
        source: &mut Source,
        reservation: Reservation,
        importer: &mut Option<u64>,
    ) -> Result<(), ImportError> {
        self.refuse_same_cluster(source).await?;
        let zxid = source.sync().await?;
        let mark = reservation.take(zxid).await?;
        if importer.replace(mark.importer()).is_none() {
            self.report_start(source)?;
        }
        if mark.revision() < zxid.unsigned_abs().saturating_add(AHEAD / 2) {
            self.client.kv().advance(zxid.unsigned_abs().saturating_add(AHEAD)).await?;
        }
        let began = Instant::now();
        let mut copier = Copier::new(source, mark, &self.args.from.path, &self.report).await?;
        let counts = copier.walk().await?;
        self.report_copy(&counts)?;
        match self.args.switch {
            true => self.switch(copier, counts).await,
            false => self.follow(copier, counts.zxid, began.elapsed()).await,
        }
    }

    async fn refuse_same_cluster(&self, source: &Source) -> Result<(), ImportError> {
        let Ok(session @ 1..) = u64::try_from(source.connection.session) else { return Ok(()) };
        match self.client.sessions().describe(session).await {
            Ok(_) => Err(Failure::usage("--from and --endpoints name the same cluster").into()),
            Err(Error::SessionLost { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Copies changes until something fails.
    async fn follow(&self, mut copier: Copier<'_>, mut walked_zxid: i64, took: Duration) -> Result<(), ImportError> {
        let pause_min = if copier.source.is_watched { WALK_PAUSE_WATCHED } else { WALK_PAUSE_UNWATCHED };
        let after = |took: Duration| Instant::now() + pause_min.max(took * WALK_PAUSE_FACTOR);
        let mut walk_at = after(took);
        loop {
            sleep(ROUND).await;
            copier.mark.check().await?;
            let (zxid, changed) = copier.source.changes().await?;
            let began = Instant::now();
            let counts = match changed {
                Some(paths) if zxid == walked_zxid || began < walk_at => copier.update(paths).await?,
                _ => {
                    let counts = copier.walk().await?;
                    (walked_zxid, walk_at) = (counts.zxid, after(began.elapsed()));
                    counts
                }
            };
            let copied_zxid = if copier.source.is_watched { zxid } else { walked_zxid };
            self.report.followed(copied_zxid, copier.source.connection.zxid, counts.changes())?;
        }
    }

    /// Ends the import once the source's nodes no longer change, and no ephemeral node is left.
    async fn switch(&self, mut copier: Copier<'_>, mut counts: Counts) -> Result<(), ImportError> {
        let (began, mut has_waited) = (Instant::now(), false);
        loop {
            counts = self.settle(&mut copier, counts).await?;
            if counts.ephemeral == 0 || self.args.allow_ephemeral {
                break;
            }
            let why = format!("ZooKeeper's clients still hold {}", held(&counts));
            if began.elapsed() >= self.args.wait {
                let step = "stop these clients and run the command again; with --allow-ephemeral their locks can \
                            have a second owner here";
                return Err(Failure::new(exit::REFUSED, "STILL_HELD", why).next(step).into());
            }
            if !std::mem::replace(&mut has_waited, true) {
                self.report.waits(&why)?;
            }
        }
        if counts.refused > 0 && !self.args.allow_incomplete {
            let why =
                format!("{} of the nodes couldn't be copied as they are, and may hide ephemeral nodes", counts.refused);
            let step = "fix the causes listed above and run the command again, or accept them with --allow-incomplete";
            return Err(Failure::new(exit::REFUSED, "INCOMPLETE", why).next(step).into());
        }
        // `--allow-incomplete` accepts missing data, but not the risk that a lock gets a second
        // owner.
        if counts.refused > 0 && counts.unchecked > 0 && !self.args.allow_ephemeral {
            return Err(may_be_held(&counts).into());
        }
        copier.verify().await?;
        copier.mark.remove().await
    }

    /// Waits until the source stops changing: a walk finds no changes, or the zxid hasn't moved
    /// since the last walk began. Returns the counts of the last walk.
    async fn settle(&self, copier: &mut Copier<'_>, mut counts: Counts) -> Result<Counts, ImportError> {
        let began = Instant::now();
        for walk in 0.. {
            sleep(QUIET).await;
            if copier.source.sync().await? == counts.zxid {
                break;
            }
            counts = copier.walk().await?;
            if counts.changes() == 0 {
                break;
            }
            self.report_copy(&counts)?;
            if walk > 0 && began.elapsed() >= SETTLE_TIMEOUT {
                let failure = Failure::new(exit::REFUSED, "STILL_WRITTEN", "ZooKeeper's nodes still change");
                return Err(failure.next("stop the programs that write to it, and run the command again").into());
            }
        }
        Ok(counts)
    }

    fn report_start(&self, source: &Source) -> Result<(), Failure> {
        let (host, is_polled) = (source.connection.host.as_str(), !source.is_watched && !self.args.switch);
        let object = || Object::new().field("event", "connected").field("from", host).field("polling", is_polled);
        let how = if is_polled { ", which has no recursive watches: changes arrive with each comparison" } else { "" };
        self.output.either(object, || format!("copying from {host}{how}"))?;
        self.report.left_out("the expiry of containers and TTL nodes, which ZooKeeper hides: they become persistent")
    }

    fn report_copy(&self, counts: &Counts) -> Result<(), Failure> {
        let Counts { zxid, nodes, written, deleted, ephemeral, refused, .. } = *counts;
        if ephemeral > 0 {
            self.report.left_out("ephemeral nodes: their clients create them again with a new session")?;
        }
        let object = || {
            let object = Object::new().field("event", "copied").field("revision", zxid).field("nodes", nodes);
            let object = object.field("written", written).field("deleted", deleted);
            object.field("ephemeral", ephemeral).field("refused", refused)
        };
        self.output.either(object, || {
            format!(
                "{nodes} nodes are here, as of zxid {zxid:#x} ({written} written, {deleted} deleted; \
                 {ephemeral} ephemeral, {refused} refused)"
            )
        })
    }
}
