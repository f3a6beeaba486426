//! The callers that a port serves while roles are off.

const CHOICES: &str = "The operator can turn roles on (`ringfence access on --admin NAME`, with --credentials \
                       DATA_DIR/.machine-token), require certificates on a port with TLS (client_tls_ca), or trust \
                       every caller (trusted_network = \"all\")";

/// Every port also serves the machine token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Audience {
    /// Every caller that the port accepts.
    #[default]
    Everybody,
    /// The server's own user, who can read the data directory anyway.
    OwnUser,
    /// No other caller.
    Machine,
}

impl Audience {
    /// Says whom the port serves, and what the operator can choose. `None` if it refuses no caller.
    pub fn explain(self) -> Option<String> {
        let served = match self {
            Self::Everybody => return None,
            Self::OwnUser => {
                "the machine token and the server's own user, which a caller under sudo or behind a proxy may not be"
            }
            Self::Machine => "the machine token",
        };
        Some(format!("while roles are off, it serves only {served}. {CHOICES}"))
    }
}
