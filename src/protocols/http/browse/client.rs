//! The JSON for a session's client.

use ringfence_core::SessionId;
pub use ringfence_service::Described;
use schemars::JsonSchema;
use serde::Serialize;

/// The client that owns a session, parsed from the session's description.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Client {
    session: String,
    /// The whole description.
    owner: String,
    program: String,
    host: Option<String>,
    process: Option<u32>,
}

impl Client {
    pub fn new(session: SessionId, owner: &str) -> Self {
        let Described { program, host, process } = Described::parse(owner);
        let (program, host) = (program.to_owned(), host.map(str::to_owned));
        Self { session: session.to_string(), owner: owner.to_owned(), program, host, process }
    }
}

impl std::fmt::Display for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&Described::parse(&self.owner).in_words(&self.session))
    }
}
