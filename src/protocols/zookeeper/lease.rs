//! Keeps a connection's session alive as long as its client sends messages.
//!
//! After each message, a renewal starts within a third of the session timeout. If the renewal
//! hasn't finished after another third, the connection closes. That leaves the client the last
//! third to reach another member.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use ringfence_service::{Patience, Service};
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};

use crate::client::{Client, Closed};

/// The pause before retrying a renewal that got no answer.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// A healthy cluster gathers and commits a renewal in less time.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);
/// A member notices a lost majority within about this time.
const NOTICED_AFTER: Duration = Duration::from_secs(1);

/// How long a connection outlasts the lack of a leader. Curator gives its locks up when its
/// connection closes, so the connection waits for as long as a renewal may.
pub fn patience(timeout: Duration) -> Patience {
    Patience::Exactly((timeout / 3).saturating_sub(NOTICED_AFTER))
}

pub struct Lease {
    pub service: Service,
    client: Arc<Client>,
    /// The start of the last successful renewal.
    renewed: Instant,
    /// The client has sent a message since the last renewal started.
    pub heard: bool,
    renewal: Option<BoxFuture<'static, Result<Instant, Closed>>>,
    renewal_began: Instant,
    alarm: Instant,
    timer: Pin<Box<Sleep>>,
}

impl Lease {
    pub fn new(service: Service, client: Arc<Client>, renewed: Instant) -> Self {
        let alarm = renewed + client.timeout;
        Self {
            service,
            client,
            renewed,
            heard: false,
            renewal: None,
            renewal_began: renewed,
            alarm,
            timer: Box::pin(sleep_until(alarm)),
        }
    }

    /// Whether a ping may be answered now. After the answer, the client trusts its session for two
    /// thirds of the timeout, so the answer must wait while a renewal is in flight.
    pub fn is_fresh(&self) -> bool {
        self.renewal.is_none()
    }

    /// Whether all other messages must wait too. Each prolongs the client's trust in its session,
    /// which the other members may end while this one is cut off.
    pub fn is_overdue(&self, now: Instant) -> bool {
        self.renewal.is_some() && now >= self.renewal_began + OVERDUE_AFTER
    }

    /// Starts and finishes renewals. Fails if the session may be over.
    pub fn poll(&mut self, context: &mut Context<'_>, mut now: Instant) -> Result<(), Closed> {
        loop {
            if let Some(Poll::Ready(renewed)) = self.renewal.as_mut().map(|renewal| renewal.poll_unpin(context)) {
                self.renewal = None;
                self.renewed = renewed?;
            }
            let (due, end) = (self.renewed + self.client.timeout / 3, self.renewed + self.client.timeout);
            if now >= end {
                return Err(Closed::Silent);
            }
            let alarm = if self.heard && self.renewal.is_none() { due } else { end };
            if now >= alarm {
                (self.heard, self.renewal) = (false, Some(self.renew()));
                self.renewal_began = now;
                continue;
            }
            if alarm != self.alarm {
                self.alarm = alarm;
                self.timer.set(sleep_until(alarm));
            }
            if self.timer.poll_unpin(context).is_pending() {
                return Ok(());
            }
            now = alarm;
        }
    }

    /// Returns a final renewal for a closing connection, if a renewal is due or in flight. Without
    /// that renewal, the session would expire less than a full timeout after the client's last
    /// message.
    pub fn owed(&mut self) -> Option<BoxFuture<'static, Result<Instant, Closed>>> {
        if self.heard { Some(self.renew()) } else { self.renewal.take() }
    }

    fn renew(&self) -> BoxFuture<'static, Result<Instant, Closed>> {
        let Client { session, read_only, .. } = *self.client;
        let (service, patience) = (self.service.clone(), self.client.timeout / 3);
        let attempts = async move {
            loop {
                let started = Instant::now();
                if read_only {
                    return Ok(started);
                }
                match service.renew_attached(session).await {
                    Ok(alive) => return alive.map(|_| started).ok_or(Closed::SessionGone),
                    Err(_) => sleep(RETRY_AFTER).await,
                }
            }
        };
        Box::pin(async move { timeout(patience, attempts).await.unwrap_or(Err(Closed::Unavailable)) })
    }
}
