//! The values of the setting `trusted_network`.

/// The callers that the operator trusts, although they prove nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TrustedNetwork {
    /// Only the server's own user, on loopback.
    #[default]
    None,
    /// Also everyone who can reach the peer port.
    Peers,
    /// Everyone who can reach any port.
    All,
}

impl TrustedNetwork {
    /// The setting's value.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Peers => "peers",
            Self::All => "all",
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        [Self::None, Self::Peers, Self::All].into_iter().find(|known| text.eq_ignore_ascii_case(known.name()))
    }
}
