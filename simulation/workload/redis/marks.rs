//! Coverage marks for Redis clients. Each mark names a rare situation that a large run of seeds
//! must reach at least once.

pub(super) const STRING_TAKEN: &str = "Redis string lock was taken";
pub(super) const HASH_TAKEN: &str = "Redis hash lock was taken";
pub(super) const TIME_TAKEN: &str = "Redis lock was taken by TIME";
pub(super) const LAPSED: &str = "Redis lock ran out while its holder hung";
pub(super) const ABORTED: &str = "Redis EXEC was aborted";
pub(super) const REFUSED: &str = "Redis command was refused";
pub(super) const UNANSWERED: &str = "Redis command got no reply";
pub(super) const MESSAGE: &str = "Redis subscriber received a message";
pub(super) const TALLIED: &str = "Redis pipeline of scripts over several keys was answered";
pub(super) const FAILED: &str = "Redis script failed after a write";

pub const ALL: &[&str] =
    &[STRING_TAKEN, HASH_TAKEN, TIME_TAKEN, LAPSED, ABORTED, REFUSED, UNANSWERED, MESSAGE, TALLIED, FAILED];
