//! Decides when a client with a user and a password's file logs in.
//!
//! One task makes all logins of a client, and calls wait for its token. A member checks a right
//! password once and then remembers it, but each wrong one costs it tens of milliseconds. So the
//! client tries a new password at once, and one that may be outdated only after a random pause.

use std::{
    fmt,
    time::{Duration, Instant},
};

use ringfence_proto::v1;
use tokio::{sync::watch, time::timeout};

use super::{
    error::{Error, Result},
    random::{jitter, random_below},
};
use crate::wire::{Credentials, PasswordFile};

/// A fleet whose tokens are all refused spreads its logins over this time. It is shorter than a
/// call's default deadline, so that the call still succeeds if the password is right.
const SPREAD_MS: usize = 8000;
/// The pause after a refused password doubles between these limits. A client that has been logged
/// in begins at the upper one, because its whole fleet has probably met the same refusal.
const REFUSAL_PAUSE_MIN: Duration = Duration::from_secs(4);
const REFUSAL_PAUSE_MAX: Duration = Duration::from_secs(40);
/// The least time between two logins, and the time between two reads of the file by a waiting call.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// A token lasts 30 days, so many renewals can fail before it expires.
const RENEWAL_PAUSE: Duration = Duration::from_secs(24 * 60 * 60);

pub(crate) struct Login {
    file: PasswordFile,
    credentials: Credentials,
    state: watch::Sender<State>,
}

struct State {
    standing: Standing,
    /// The file's last readable content.
    password: String,
    /// When the next login begins. `None` until the client's first call.
    due: Option<Instant>,
    /// When the present token arrived.
    logged_in: Option<Instant>,
    refusal_pause: Duration,
}

#[derive(Clone)]
enum Standing {
    Valid,
    /// The client needs a token. The text says why it has none yet.
    Awaited(String),
    /// The client needs a token, and its last login has failed for another cause than an outage.
    Failed(Error),
}

impl Login {
    /// Returns `None` unless the credentials have a password.
    pub(super) fn new(credentials: Option<Credentials>) -> Result<Option<Self>> {
        let Some(credentials) = credentials else { return Ok(None) };
        let Some(file) = credentials.password().cloned() else { return Ok(None) };
        if file.user.is_empty() {
            return Err(Error::InvalidArgument { message: "the user's name is empty".to_owned() });
        }
        let state = State {
            standing: Standing::Awaited("no member has answered its login".to_owned()),
            password: file.read().map_err(|message| Error::InvalidArgument { message })?,
            due: None,
            logged_in: None,
            refusal_pause: REFUSAL_PAUSE_MIN,
        };
        Ok(Some(Self { file, credentials, state: watch::Sender::new(state) }))
    }

    /// Records that the cluster has refused the token of an attempt that began at `begun`.
    pub(super) fn note_refusal(&self, begun: Instant) {
        self.state.send_if_modified(|state| {
            let is_news = matches!(state.standing, Standing::Valid) && state.logged_in.is_some_and(|at| at < begun);
            if is_news {
                state.standing = Standing::Awaited("the cluster has refused its last token".to_owned());
                state.due = Some(Instant::now() + Duration::from_millis(random_below(SPREAD_MS) as u64));
            }
            is_news
        });
    }

    /// Brings the login forward if it is the first, or if the file has a new password. A file that
    /// can't be read may just be changing, so the last password stays.
    fn reread(&self) -> Result<(), String> {
        let read = self.file.read();
        self.state.send_if_modified(|state| {
            let new = read.as_ref().ok().filter(|read| **read != state.password);
            if new.is_none() && state.due.is_some() {
                return false;
            }
            if let Some(new) = new {
                state.password.clone_from(new);
            }
            if matches!(state.standing, Standing::Failed(_)) {
                state.standing = Standing::Awaited("no member has answered its login".to_owned());
            }
            state.due = Some(Instant::now());
            true
        });
        read.map(drop)
    }

    pub(super) fn is_valid(&self) -> bool {
        matches!(self.state.borrow().standing, Standing::Valid)
    }

    pub(super) fn has_logged_in_since(&self, begun: Instant) -> bool {
        self.state.borrow().logged_in.is_some_and(|at| at >= begun)
    }

    pub(super) fn schedule(&self) -> Schedule {
        Schedule { changes: self.state.subscribe(), earliest: Instant::now() }
    }

    /// Waits until the client has a token. See `Dispatcher::logged_in`.
    pub(super) async fn token_within(&self, deadline: Option<tokio::time::Instant>) -> Result<()> {
        let mut changes = self.state.subscribe();
        loop {
            if !self.is_valid() {
                let _ = self.reread();
            }
            let (standing, has_logged_in) = {
                let state = changes.borrow_and_update();
                (state.standing.clone(), state.logged_in.is_some())
            };
            let left = deadline.map_or(PAUSE_MIN, |end| end.saturating_duration_since(tokio::time::Instant::now()));
            match standing {
                Standing::Valid => return Ok(()),
                Standing::Failed(error) if deadline.is_some() || !has_logged_in => return Err(error),
                Standing::Awaited(why) if left.is_zero() => {
                    return Err(Error::Unavailable { message: format!("the client isn't logged in yet: {why}") });
                }
                _ => drop(timeout(left.min(PAUSE_MIN), changes.changed()).await),
            }
        }
    }

    /// Returns the request of the next login.
    pub(super) fn request(&self) -> v1::AccessLoginRequest {
        if let Err(why) = self.reread() {
            tracing::warn!("the client logs in with its last password, because {why}");
        }
        let password = self.state.borrow().password.clone();
        v1::AccessLoginRequest { user: self.file.user.clone(), password, life_ms: 0 }
    }

    /// Records the token or the error that a login has brought, and plans the next login.
    pub(super) fn settle(&self, request: &v1::AccessLoginRequest, answer: Result<String>) {
        match answer {
            Ok(token) => {
                self.credentials.set_token(&token);
                self.state.send_modify(|state| {
                    state.standing = Standing::Valid;
                    state.logged_in = Some(Instant::now());
                    state.due = Some(Instant::now() + jitter(RENEWAL_PAUSE));
                    state.refusal_pause = REFUSAL_PAUSE_MAX;
                });
            }
            Err(error) => {
                if !error.is_transient() {
                    tracing::warn!(%error, "the client can't log in, and keeps trying");
                }
                self.state.send_modify(|state| {
                    // Otherwise a login with a newer password is due already.
                    if state.password == request.password {
                        state.fail(error);
                    }
                });
            }
        }
    }
}

impl State {
    /// Plans the next login after a failed one.
    fn fail(&mut self, error: Error) {
        let mut pause = PAUSE_MIN * 2;
        if error.is_login_refused() {
            pause = self.refusal_pause;
            self.refusal_pause = (pause * 2).min(REFUSAL_PAUSE_MAX);
        }
        self.due = Some(Instant::now() + jitter(pause));
        self.standing = match self.standing {
            Standing::Valid => Standing::Valid,
            _ if error.is_transient() => Standing::Awaited(error.to_string()),
            _ => Standing::Failed(error),
        };
    }
}

impl fmt::Debug for Login {
    /// Formats the login without the password.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Login").field("user", &self.file.user).finish_non_exhaustive()
    }
}

/// Tells the task that makes the logins when the next one is due.
pub(super) struct Schedule {
    changes: watch::Receiver<State>,
    earliest: Instant,
}

impl Schedule {
    /// Waits until a login is due. Returns false once the client is gone.
    pub(super) async fn next(&mut self) -> bool {
        loop {
            let due = self.changes.borrow_and_update().due.map(|due| due.max(self.earliest));
            let left = due.map_or(RENEWAL_PAUSE, |due| due.saturating_duration_since(Instant::now()));
            if left.is_zero() {
                self.earliest = Instant::now() + PAUSE_MIN;
                return true;
            }
            if let Ok(Err(_)) = timeout(left, self.changes.changed()).await {
                return false;
            }
        }
    }
}
