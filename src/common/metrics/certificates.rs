//! Metrics for the expiry of the ports' TLS certificates.

use std::{
    sync::OnceLock,
    time::{SystemTime, UNIX_EPOCH},
};

use crate::Text;

/// A port that may have TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    /// The port for clients.
    Client,
    /// The port for other members.
    Peer,
}

impl Port {
    /// Returns the port's name in labels and messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Peer => "peer",
        }
    }
}

/// The certificate that a port uses now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The port.
    pub port: Port,
    /// The certificate's expiry time, in seconds since 1970.
    pub ends_s: u64,
}

impl Certificate {
    /// Returns the seconds until the certificate expires; negative once it has expired.
    pub fn left_s(&self) -> i64 {
        let now_s = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        let [ends_s, now_s] = [self.ends_s, now_s].map(|time| i64::try_from(time).unwrap_or(i64::MAX));
        ends_s - now_s
    }
}

/// The source of the certificates' expiry times. It is a callback, because only the TLS code knows
/// when certificates were renewed.
#[derive(Debug)]
pub struct Certificates(OnceLock<fn() -> Vec<Certificate>>);

/// This server's certificates.
pub static CERTIFICATES: Certificates = Certificates(OnceLock::new());

impl Certificates {
    /// Sets the callback that lists the certificates. Only the first call has an effect.
    pub fn ask(&self, source: fn() -> Vec<Certificate>) {
        let _ = self.0.set(source);
    }

    /// The certificates in use. Ports without TLS have none.
    pub fn now(&self) -> Vec<Certificate> {
        self.0.get().map_or_else(Vec::new, |source| source())
    }
}

pub(crate) fn write(text: &mut Text) {
    let name = "certificate_left_seconds";
    text.family(name, "gauge", "Time until a port's certificate or its CA expires. New connections fail after that.");
    for certificate in CERTIFICATES.now() {
        text.sample(name, &[("port", certificate.port.name())], certificate.left_s());
    }
}
