//! Numbers the writes of [`Client::kv`], so that the client can repeat one whose answer was lost.
//!
//! The numbers belong to a session that the client opens at its first write. The cluster remembers
//! only a session's last 64 numbers, so the client opens another when its open writes would lie
//! further apart. If the cluster refuses the session, writes go without a number for a while.
//!
//! The client opens, renews and closes such a session on the link that carries the writes, so that
//! it needs no second connection. The session holds nothing, so a blocked program may lose it.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures::{FutureExt as _, future::join_all};
use ringfence_proto::v1;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until, timeout},
};

use super::{
    cleanup::Cleanup,
    client::Client,
    handle::{SessionOptions, default_owner, not_opened},
    lease::Lease,
    loss::Loss,
    windows::{Opening, PlainNumber, Window, Writers},
};
use crate::call::{Dispatcher, Error, Plan, Result, Safety, Toward};

/// Long, because the session guards nothing, and each renewal costs the cluster a write.
const TTL: Duration = Duration::from_secs(30);
/// The client closes a session that has numbered no write for this long.
const IDLE_TIME: Duration = Duration::from_secs(60);
/// After a refusal, the client asks for no session for this long.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);
/// A program that ends waits this long for the close. The session otherwise expires.
const CLOSE_TIME: Duration = Duration::from_secs(1);

impl Client {
    /// Numbers the write that has this plan. Returns `None` if it must go without a number.
    ///
    /// # Errors
    /// An outage has lasted until the plan's deadline. The write hasn't been sent.
    pub(crate) async fn number_plain_write(&self, plan: &Plan) -> Result<Option<PlainNumber>> {
        // After a fork, both processes would use the same numbers.
        let Some(writers) = self.writers().filter(|_| self.require_renewer().is_ok()) else { return Ok(None) };
        let too_late = |why| Error::Unavailable { message: format!("{}: {why} before the deadline", plan.what) };
        let left = || plan.deadline.saturating_duration_since(Instant::now());
        let permit = match writers.open_writes.clone().try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => match timeout(left(), writers.open_writes.clone().acquire_owned()).await {
                Ok(Ok(permit)) => permit,
                _ => return Err(too_late("the client's earlier writes didn't end")),
            },
        };
        loop {
            let (opening, is_own) = {
                let mut sessions = writers.sessions.lock();
                if let Some((window, sequence)) = sessions.take() {
                    return Ok(Some(PlainNumber::new(window, sequence, permit)));
                }
                if sessions.refused.is_some_and(|refused| refused.elapsed() < REFUSED_PAUSE) {
                    return Ok(None);
                }
                match sessions.opening.clone().filter(|opening| opening.peek().is_none()) {
                    Some(opening) => (opening, false),
                    None => (sessions.opening.insert(self.begin_opening(&writers, *plan)).clone(), true),
                }
            };
            if is_own {
                let Ok(opened) = opening.await else { return Ok(None) };
                opened?;
            } else if timeout(left(), opening).await.is_err() {
                return Err(too_late("no member with a majority answered"));
            }
        }
    }

    /// The opening has its own task, because other writes wait for it.
    fn begin_opening(&self, writers: &Arc<Writers>, plan: Plan) -> Opening {
        let (report, opening) = oneshot::channel();
        let (client, writers) = (self.clone(), Arc::downgrade(writers));
        tokio::spawn(async move {
            let opened = client.open_window(plan).await;
            let Some(owner) = writers.upgrade() else { return };
            let mut sessions = owner.sessions.lock();
            sessions.opening = None;
            let _ = report.send(match opened {
                Ok(window) => {
                    let dispatcher = client.dispatcher().clone();
                    tokio::spawn(keep(dispatcher, writers, Arc::downgrade(&window), window.lease.clone()));
                    sessions.windows.push(window);
                    Ok(())
                }
                Err(error @ (Error::Unavailable { .. } | Error::Timeout { .. } | Error::Untrusted { .. })) => {
                    Err(error)
                }
                Err(refusal) => {
                    tracing::debug!(%refusal, "writes go without a number for a while");
                    sessions.refused = Some(Instant::now());
                    Ok(())
                }
            });
        });
        opening.shared()
    }

    async fn open_window(&self, plan: Plan) -> Result<Arc<Window>> {
        let opened_toward = if self.dispatcher().knows_leader() { Toward::Leader } else { Toward::Home };
        let options = SessionOptions::new().ttl(TTL).owner(format!("the writes of {}", default_owner()));
        let plan = Plan { safety: Safety::Idempotent, toward: opened_toward, is_plain_write: true, ..plan }.about(0, 0);
        let answer = self.call(plan, options.request()).await.map_err(not_opened)?;
        let lease =
            Arc::new(Lease::new(answer.body.session_id, Duration::from_millis(answer.body.ttl_ms), answer.sent));
        #[cfg(madsim)]
        crate::call::report_renewal(lease.id, lease.ttl, answer.sent, lease.remaining());
        let close =
            self.clean_up_later(Cleanup::Close { session: lease.id, ttl: lease.ttl, cause: None, outcome: None });
        // A number helps only if the retry has a member to go to.
        self.dispatcher().learn_members(plan.deadline).await;
        Ok(Arc::new(Window::new(lease, close, opened_toward)))
    }

    /// The part of [`Client::flush`] that closes the sessions for plain writes. Only for the
    /// `ringfence` command.
    #[doc(hidden)]
    pub async fn close_write_sessions(&self) {
        let windows =
            self.all_writers().into_iter().flat_map(|writers| std::mem::take(&mut writers.sessions.lock().windows));
        join_all(windows.map(|window| close(self.dispatcher(), window)).collect::<Vec<_>>()).await;
    }
}

/// The plan of a call that renews or closes the window's session.
fn upkeep(what: &'static str, window: &Window, time: Duration) -> Plan {
    let plan = Plan::write(what, Safety::Idempotent, Instant::now() + time);
    Plan { toward: window.toward(), is_plain_write: true, ..plan }
}

/// Closes the window's session. A session with an open write closes itself after that write.
async fn close(dispatcher: &Arc<Dispatcher>, window: Arc<Window>) {
    let Some(mut window) = Arc::into_inner(window) else { return };
    window.close.disarm();
    window.lease.end(Loss::Closed);
    let request = v1::SessionCloseRequest { session_id: window.lease.id, outcome: None };
    let _ = dispatcher.call(upkeep("close session", &window, CLOSE_TIME), |_| request).await;
}

/// Renews the window's session until it is idle or lost, and then closes it. Dropping the window
/// ends the lease, and so this task.
async fn keep(dispatcher: Arc<Dispatcher>, writers: Weak<Writers>, window: Weak<Window>, lease: Arc<Lease>) {
    tokio::select! {
        biased;
        _ = lease.lost() => {}
        () = renew_until_idle(&dispatcher, &window, &lease) => {}
    }
    let ended = writers.upgrade().and_then(|writers| {
        let mut sessions = writers.sessions.lock();
        let place = sessions.windows.iter().position(|other| other.lease.id == lease.id)?;
        Some(sessions.windows.remove(place))
    });
    if let Some(window) = ended {
        close(&dispatcher, window).await;
    }
}

async fn renew_until_idle(dispatcher: &Arc<Dispatcher>, window: &Weak<Window>, lease: &Lease) {
    let period = lease.renewal_period();
    let mut due = Instant::now() + period;
    let mut last_number = 0;
    let mut used = Instant::now();
    loop {
        sleep_until(due).await;
        due = Instant::now() + period;
        let Some(window) = window.upgrade() else { return };
        // Beside this task and the list of sessions, each open write holds the window.
        let has_open_writes = Arc::strong_count(&window) > 2;
        if window.last_number() != last_number || has_open_writes {
            last_number = window.last_number();
            used = Instant::now();
        } else if used.elapsed() >= IDLE_TIME {
            return;
        }
        let plan = upkeep("renew session", &window, period);
        drop(window);
        let request = |_| v1::SessionRenewRequest { session_ids: vec![lease.id], request: 0 };
        let Ok(answer) = dispatcher.call(plan, request).await else { continue };
        if !answer.body.renewals.iter().any(|renewal| renewal.alive) {
            lease.end(Loss::Expired);
            return;
        }
        lease.renewed(answer.sent);
        #[cfg(madsim)]
        crate::call::report_renewal(lease.id, lease.ttl, answer.sent, lease.remaining());
    }
}
