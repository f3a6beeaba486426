//! Coverage marks for situations that only the whole history shows. A checker hits a mark when it
//! meets the edge of its guarantee.

pub(super) const UNANSWERED_DONE: &str = "unanswered write took effect";
pub(super) const SEVERAL_KEYS: &str = "transaction wrote several keys";
pub(super) const OLDEST_NUMBER: &str = "oldest remembered number was resent";
pub(super) const FORGOTTEN_NUMBER: &str = "forgotten number was resent";
pub(super) const OLDEST_REVISION: &str = "oldest kept revision was read";
pub(super) const READER_WAITED: &str = "shared claim waited behind an exclusive waiter";
pub(super) const RESTORED_QUEUE: &str = "backup with waiters was restored";
pub(super) const EXPIRIES_LEFT: &str = "more sessions were due than one entry expires";
pub(super) const KEYS_EXPIRED: &str = "session expired with several keys";
pub(super) const REOPENED: &str = "session was opened again after its end";
pub(super) const PROGRESS: &str = "watch reported progress";
pub(super) const ZK_LINEARIZABLE: &str = "ZooKeeper read had to be linearizable";
pub(super) const ZK_EPHEMERAL: &str = "ephemeral node went with its session";
pub(super) const REDIS_SCRIPT_MESSAGE: &str = "Redis script wrote and published";
pub(super) const REDIS_COUNTED: &str = "Redis counter was incremented";
