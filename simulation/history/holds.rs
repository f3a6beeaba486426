//! The news of claims that `Lock.Hold` and renewals have brought.

use super::{ClientId, Time};

/// The state of a claim, as an answer reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Waiting,
    Held,
    Lost,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct News {
    pub client: ClientId,
    /// The token that the client knew before the call, and the one in the answer.
    pub asked: u64,
    pub answered: u64,
    pub standing: Standing,
    pub sent: Time,
    pub received: Time,
}
