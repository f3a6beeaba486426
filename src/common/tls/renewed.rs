//! Reloads certificates when their files change.
//!
//! Files are compared by content, so it doesn't matter how they were replaced. A certificate and
//! its key are two files, so a reload can happen when only one of them has been replaced, and find
//! a mismatched pair. Therefore a problem is reported only if the next reload finds it again.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};

use crate::{
    details::date,
    error::TlsError,
    expected::Expected,
    group::{Contents, Group},
    material::{self, Expiry, Material},
    reasons,
};

/// Minimum interval between reloads. Handshakes in between use the last result.
const RELOAD_PAUSE: Duration = Duration::from_secs(1);
/// How long a handshake waits for a reload. After that, it uses the previous certificates.
const RELOAD_PATIENCE: Duration = Duration::from_secs(1);
/// Interval between reloads while no handshakes trigger any.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// A server starts to warn this long before its certificate expires.
const EXPIRY_NEAR: Duration = Duration::from_secs(7 * 24 * 3600);
/// Interval between expiry warnings.
const EXPIRY_PAUSE: Duration = Duration::from_secs(24 * 3600);

/// A value built from a group's files, and rebuilt when the files change.
pub(crate) struct Renewed<T> {
    group: Group,
    make: fn(&Material) -> Result<T, TlsError>,
    /// Whether this is the server side.
    serves: bool,
    expected: Option<Expected>,
    /// Locked during a reload, so that a hung disk holds one thread, and not one more each second.
    reloading: Arc<tokio::sync::Mutex<()>>,
    state: Mutex<State<T>>,
}

struct State<T> {
    current: Arc<T>,
    contents: Contents,
    certificate: Option<CertificateDer<'static>>,
    expires: Option<Expiry>,
    /// Flaws for which the other side may refuse this side's certificate.
    lacks: Option<Arc<str>>,
    checked_at: Instant,
    /// Why the last reload failed, and whether that was logged.
    broken: Option<(TlsError, bool)>,
    warned: Option<Instant>,
    /// Whether the warning that the certificate has expired was logged.
    logged_expiry: bool,
}

impl<T: Send + Sync + 'static> Renewed<T> {
    /// Reads the files for the first time. `serves` is true on the server side.
    pub(crate) fn new(
        group: Group,
        serves: bool,
        make: fn(&Material) -> Result<T, TlsError>,
    ) -> Result<Self, TlsError> {
        let contents = group.read()?;
        let material = material::make(&group, &contents)?;
        let state = State {
            current: Arc::new(make(&material)?),
            contents,
            certificate: material.certificate().cloned(),
            expires: material.expires.clone(),
            lacks: lacks(&group, &material, serves),
            checked_at: Instant::now(),
            broken: None,
            warned: None,
            logged_expiry: false,
        };
        Ok(Self { group, make, serves, expected: None, reloading: Arc::default(), state: Mutex::new(state) })
    }

    /// Adopts only renewed certificates that are as expected.
    pub(crate) fn expecting(self, expected: Expected) -> Self {
        Self { expected: Some(expected), ..self }
    }

    pub(crate) fn group(&self) -> &Group {
        &self.group
    }

    /// Returns when this side's certificate, an intermediate one or the CA expires.
    pub(crate) fn expires(&self) -> Option<UnixTime> {
        self.state.lock().expires.as_ref().map(|expiry| expiry.at)
    }

    /// Returns the flaws for which the other side may refuse this side's certificate.
    pub(crate) fn lacks(&self) -> Option<Arc<str>> {
        self.state.lock().lacks.clone()
    }

    /// Returns the current value. Reloads the files first if a reload is due.
    pub(crate) async fn current(self: &Arc<Self>) -> Arc<T> {
        if self.is_due()
            && let Ok(reloading) = self.reloading.clone().try_lock_owned()
        {
            let this = self.clone();
            // Reload on a blocking thread, so that a hung disk doesn't stall the runtime. The
            // reload itself can't fail.
            let reloaded = tokio::task::spawn_blocking(move || {
                this.reload();
                drop(reloading);
            });
            let _ = tokio::time::timeout(RELOAD_PATIENCE, reloaded).await;
        }
        self.now()
    }

    /// Returns the current value without reloading.
    pub(crate) fn now(&self) -> Arc<T> {
        self.state.lock().current.clone()
    }

    /// Whether a reload is due. If several callers ask at once, only one gets true.
    fn is_due(&self) -> bool {
        if !self.group.can_change() {
            return false;
        }
        let mut state = self.state.lock();
        let due = state.checked_at.elapsed() >= RELOAD_PAUSE;
        if due {
            state.checked_at = Instant::now();
        }
        due
    }

    /// Reloads the files, and uses their contents if they are new and valid.
    pub(crate) fn reload(&self) {
        let contents = match self.group.read() {
            Ok(contents) if contents == self.state.lock().contents => {
                self.state.lock().broken = None;
                return;
            }
            Ok(contents) => contents,
            Err(error) => return self.complain(error),
        };
        match self.successor(&contents).and_then(|material| Ok(((self.make)(&material)?, material))) {
            Ok((made, material)) => {
                let expires = material.expires.as_ref().map(|expiry| expiry.at);
                let lacks = lacks(&self.group, &material, self.serves);
                let mut state = self.state.lock();
                state.current = Arc::new(made);
                state.contents = contents;
                state.certificate = material.certificate().cloned();
                state.expires = material.expires;
                state.lacks = lacks;
                state.broken = None;
                state.warned = None;
                state.logged_expiry = false;
                drop(state);
                let expires = expires.map_or_else(|| "never".to_owned(), date);
                tracing::info!(
                    ca = self.group.ca_name(),
                    expires,
                    "certificates were renewed; new connections use them"
                );
            }
            Err(error) => self.complain(error),
        }
    }

    /// Parses new contents. Fails unless they may replace those in use.
    fn successor(&self, contents: &Contents) -> Result<Material, TlsError> {
        let material = material::make(&self.group, contents)?;
        let old = self.state.lock().certificate.clone();
        if let (Some(expected), Some(old), Some(new)) = (&self.expected, &old, material.certificate()) {
            expected.check(&self.group, contents, [old, new])?;
        }
        Ok(material)
    }

    fn complain(&self, error: TlsError) {
        let mut state = self.state.lock();
        let before = state.broken.take().filter(|(before, _)| *before == error);
        if let Some((_, false)) = &before {
            tracing::error!(%error, "the new certificates can't be used; the previous ones stay in use");
        }
        state.broken = Some((error, before.is_some()));
    }

    /// Reloads periodically, and warns before this side's certificate expires. Never returns;
    /// cancel safe.
    pub(crate) async fn keep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            self.current().await;
            self.warn_of_expiry();
        }
    }

    fn warn_of_expiry(&self) {
        let mut state = self.state.lock();
        let Some(Expiry { at: expires, file }) = state.expires.clone() else { return };
        let left = expires.as_secs().saturating_sub(UnixTime::now().as_secs());
        let is_news = left == 0 && !std::mem::replace(&mut state.logged_expiry, true);
        let lately = !is_news && state.warned.is_some_and(|warned| warned.elapsed() < EXPIRY_PAUSE);
        if lately || left >= EXPIRY_NEAR.as_secs() {
            return;
        }
        state.warned = Some(Instant::now());
        drop(state);
        let at = date(expires);
        if left == 0 {
            tracing::error!(
                file,
                at,
                "the certificate has expired: the other side refuses new connections until it is renewed"
            );
        } else {
            tracing::warn!(file, at, "the certificate expires soon; renew it");
        }
    }
}

/// Finds flaws for which the other side may refuse a usable certificate. A server logs these flaws,
/// because otherwise they would show up only as errors on some of its clients.
fn lacks(group: &Group, material: &Material, serves: bool) -> Option<Arc<str>> {
    let own = material.certificate()?;
    let lacks = reasons::shortcomings(own, serves)?;
    if serves {
        let file = group.identity.as_ref().map(|(cert, _)| cert.to_string()).unwrap_or_default();
        tracing::warn!(file, lacks, "some clients will refuse the certificate");
    }
    Some(lacks.into())
}
