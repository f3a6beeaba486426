//! Opens sessions, and runs the calls that wait: for a lock, for leadership, or for the caller's
//! turn to run a `once` job.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ringfence_client::{Client, Lock, LockGuard, LockMode, Pace, SessionOptions};
use tokio::time::{Instant, sleep};

use crate::{
    arguments::Arguments,
    candidacy::Candidacy,
    connection::{Connection, null_if_closed},
    failure::{Failure, Result},
    hold::Hold,
    keeper::{Owned, Purpose},
    value::Value,
};

/// The arguments that are common to locks, sets of locks, elections and `once` jobs.
struct Request {
    connection: Arc<Connection>,
    /// The session that the caller supplied. `None` if the lock opens a session of its own.
    parent: Option<Arc<Hold>>,
    lock: Lock,
}

impl Request {
    fn named(arguments: &mut Arguments) -> Result<(Bytes, Self)> {
        let name = arguments.nonempty("name")?;
        Ok((name.clone(), Self::new(arguments, |client| client.lock(name))?))
    }

    fn new(arguments: &mut Arguments, choose: impl FnOnce(Client) -> Lock) -> Result<Self> {
        let (connection, session) = Hold::or_connection(&arguments.target()?)?;
        let value = arguments.optional("value", Arguments::bytes)?.unwrap_or_default();
        let mut lock = choose(connection.client()?).value(value);
        if let Some(limit) = arguments.optional(arguments.spelt("max_hold", "maxHold"), Arguments::positive_duration)? {
            lock = lock.max_hold(limit);
        }
        if let Some(limit) = arguments.optional(arguments.spelt("max_idle", "maxIdle"), Arguments::positive_duration)? {
            lock = lock.max_idle(limit);
        }
        if let Some(hold) = session {
            return Ok(Self { connection, lock: lock.session(&hold.session()?), parent: Some(hold) });
        }
        if let Some(ttl) = arguments.optional("ttl", Arguments::positive_duration)? {
            lock = lock.ttl(ttl);
        }
        let owner = arguments.optional("owner", Arguments::text)?.unwrap_or_default();
        Ok(Self { connection, parent: None, lock: lock.owner(owner) })
    }

    /// Waits until the lock is granted. Fails if the client is closed or the session ends first.
    /// Logs `warning` if the claim has to queue.
    async fn hold(self, timeout: Option<Duration>, warning: Option<String>) -> Result<Value> {
        let Self { connection, parent, lock } = self;
        let granted = async {
            let acquired = acquire_with_warning(lock, timeout, warning);
            let Some(parent) = &parent else { return acquired.await };
            tokio::select! {
                biased;
                failure = parent.failed() => Err(failure),
                granted = acquired => granted,
            }
        };
        let guard = connection.while_open(granted).await?;
        Ok(Hold::start(connection, parent.as_deref(), Owned::Lock(guard, Purpose::Plain)))
    }
}

async fn acquire(lock: Lock, timeout: Option<Duration>) -> Result<Box<LockGuard>> {
    Ok(Box::new(match timeout {
        None => lock.acquire().await?,
        Some(Duration::ZERO) => lock.try_acquire().await?,
        Some(timeout) => lock.wait(timeout).acquire().await.map_err(Failure::of_wait)?,
    }))
}

/// Like [`acquire`]. With a `warning`, it first tries once, and logs the warning if that fails.
async fn acquire_with_warning(
    lock: Lock,
    mut timeout: Option<Duration>,
    warning: Option<String>,
) -> Result<Box<LockGuard>> {
    if let Some(warning) = warning.filter(|_| timeout != Some(Duration::ZERO)) {
        let began = Instant::now();
        let attempt = Box::pin(lock.clone().try_acquire());
        // The wait keeps half of the time, so that it can name the cause of an outage.
        match tokio::time::timeout(timeout.unwrap_or(Duration::MAX) / 2, attempt).await {
            Ok(Ok(guard)) => return Ok(Box::new(guard)),
            // After an outage, too, the claim may queue behind a writer.
            _ => tracing::warn!("{warning}"),
        }
        timeout = timeout.map(|timeout| timeout.saturating_sub(began.elapsed()).max(timeout / 2));
    }
    acquire(lock, timeout).await
}

pub async fn session(mut arguments: Arguments) -> Result<Value> {
    let connection = arguments.target()?.require::<Connection>()?;
    let mut options = SessionOptions::new().owner(arguments.optional("owner", Arguments::text)?.unwrap_or_default());
    if let Some(ttl) = arguments.optional("ttl", Arguments::positive_duration)? {
        options = options.ttl(ttl);
    }
    arguments.finish()?;
    let session = connection.while_open(async { Ok(connection.client()?.open_session(options).await?) }).await?;
    Ok(Hold::start(connection, None, Owned::Session(session)))
}

pub async fn lock(mut arguments: Arguments) -> Result<Value> {
    let (_, request) = Request::named(&mut arguments)?;
    let timeout = arguments.optional("timeout", Arguments::duration)?;
    let mode = match (arguments.flag("shared")?, arguments.optional("permits", Arguments::integer)?) {
        (false, None) => LockMode::Exclusive,
        (true, None) => LockMode::Shared,
        (true, Some(_)) => return Err(Failure::invalid("give either `shared` or `permits`")),
        (false, Some(permits)) => match u32::try_from(permits) {
            Ok(permits @ 1..) => LockMode::Semaphore(permits),
            _ => return Err(Failure::invalid(format!("`permits` must be 1 to 1048576, not {permits}"))),
        },
    };
    let warning = arguments.optional("warning", Arguments::text)?;
    arguments.finish()?;
    Request { lock: request.lock.mode(mode), ..request }.hold(timeout, warning).await
}

/// Takes several locks at once.
pub async fn lock_all(mut arguments: Arguments) -> Result<Value> {
    let (names, shared) = (arguments.names("names")?, arguments.names("shared")?);
    let request =
        Request::new(&mut arguments, |client| shared.into_iter().fold(client.lock_all(names), Lock::and_shared))?;
    let timeout = arguments.optional("timeout", Arguments::duration)?;
    let warning = arguments.optional("warning", Arguments::text)?;
    arguments.finish()?;
    request.hold(timeout, warning).await
}

/// Waits for leadership, and outlasts outages and stale tokens. Returns null once the client is
/// closed. Pauses first if the candidate has had an `earlier` term.
pub async fn campaign(mut arguments: Arguments) -> Result<Value> {
    let elected = async {
        let (name, Request { connection, mut lock, .. }) = Request::named(&mut arguments)?;
        if let Some(priority) = arguments.optional("priority", Arguments::integer)? {
            let too_high = |_| Failure::invalid(format!("`priority` must be 0 to 65535, not {priority}"));
            lock = lock.priority(u16::try_from(priority).map_err(too_high)?);
        }
        let yield_after = arguments.optional(arguments.spelt("yield_after", "yieldAfter"), Arguments::duration)?;
        let earlier = arguments.optional("earlier", Arguments::handle)?;
        let has_failed = arguments.flag(arguments.spelt("has_failed", "hasFailed"))?;
        let candidacy = arguments.optional("candidacy", Arguments::handle)?;
        let candidacy = candidacy.map(|handle| handle.require::<Candidacy>()).transpose()?.unwrap_or_default();
        arguments.finish()?;
        let has_led = earlier.is_some();
        let mut pace = Pace::default();
        let term = async {
            if let Some(earlier) = earlier {
                let pause;
                (pause, pace) = earlier.require::<Hold>()?.pause_after(&String::from_utf8_lossy(&name), has_failed);
                sleep(pause).await;
            }
            Ok(Box::new(candidacy.joining.next_term(&lock, has_led).await?))
        };
        let guard = connection.while_open(term).await?;
        let purpose = yield_after.map_or(Purpose::Plain, Purpose::YieldsAfter);
        let term = Hold::start_paced(connection, None, Owned::Lock(guard, purpose), pace);
        *candidacy.term.lock() = Arc::downgrade(&term);
        Result::Ok(term.grant())
    };
    elected.await.or_else(null_if_closed)
}

/// Waits for the caller's turn to run a `once` job. Returns null if the job has already succeeded,
/// or is skipped.
pub async fn once(mut arguments: Arguments) -> Result<Value> {
    let (name, Request { connection, lock, .. }) = Request::named(&mut arguments)?;
    let timeout = arguments.optional("timeout", Arguments::duration)?;
    let mut once = connection.client()?.once(name).with_lock(|_| timeout.into_iter().fold(lock, Lock::wait));
    let zone = arguments.optional("zone", Arguments::text)?;
    match arguments.optional("per", Arguments::text)? {
        Some(period) => once = once.per(period.parse()?, zone.as_deref())?,
        None if zone.is_some() => return Err(Failure::invalid("a zone needs a period")),
        None => {}
    }
    if let Some(keep) = arguments.optional("keep", Arguments::positive_duration)? {
        once = once.keep(keep);
    }
    let option = arguments.spelt("skip_if_busy", "skipIfBusy");
    let skips = arguments.flag(option)?;
    if skips {
        if timeout.is_some() {
            return Err(Failure::invalid(format!("give either `timeout` or `{option}`")));
        }
        once = once.skip_if_busy();
    }
    arguments.finish()?;
    // A call that doesn't wait times out only in an outage.
    let failure = if timeout == Some(Duration::ZERO) || skips { Failure::from } else { Failure::of_wait };
    let turn = connection.while_open(async { once.turn().await.map_err(failure) }).await?;
    let owned = turn.map(|(guard, run)| Owned::Lock(Box::new(guard), Purpose::Run(run)));
    Ok(owned.map(|owned| Hold::start(connection, None, owned)).into())
}
