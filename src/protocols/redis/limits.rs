//! The limits of a request, a job and a connection.

use std::time::Duration;

use ringfence_core::{levels::LEVEL_TREE, limits};

/// The number of databases, as in Redis.
pub const DATABASES: u8 = 16;
/// Bytes of a request's arguments: no more fit into a transaction. More close the connection.
pub const REQUEST_BYTES_MAX: usize = limits::REQUEST_BYTES_MAX;
/// Arguments of a request. Each takes memory, even an empty one. More close the connection.
pub const ARGUMENTS_MAX: usize = 1 << 16;
/// Bytes of an inline request, as in Redis.
pub const LINE_BYTES_MAX: usize = 64 << 10;
/// About the memory of an argument or an element, without its bytes.
pub const ITEM_BYTES: usize = 32;

/// Keys and channels of one job. Two comparisons and an operation for each fit into a transaction.
pub const KEYS_MAX: usize = 800;
/// The state's longest TTL, 285 years. Longer ones are shortened.
pub const TTL_MS_MAX: u64 = limits::at(LEVEL_TREE).ttl_ms_max;
/// An absolute deadline that is further ahead, ten years, surely comes from a wall clock.
pub const DEADLINE_AHEAD_MS_MAX: i64 = 10 * 365 * 86_400_000;
/// Bytes of a pattern. Matching takes up to this many steps for each byte of a name.
pub const PATTERN_BYTES_MAX: usize = 1024;
/// Time for a job's conflicts with others. Then the member answers `TRYAGAIN`.
pub const CONFLICTS_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for one run of a job.
pub const RUN_TIME_MAX: Duration = Duration::from_millis(250);
/// Bytes of a script's interpreter, and also of all data that a job reads, writes and returns.
pub const RUN_BYTES_MAX: usize = 16 << 20;
/// Bytes of a script's source. Lua's parser can't be interrupted, and is quadratic at worst.
pub const SCRIPT_BYTES_MAX: usize = 64 << 10;
/// Bytes of a member's cached scripts. Beyond it the member forgets the oldest.
pub const SCRIPT_CACHE_BYTES_MAX: usize = 16 << 20;
/// How long the cluster keeps a loaded script, for the members that haven't cached it.
pub const SCRIPT_KEPT_MS: u64 = 86_400_000;
/// How long the key with a channel's last messages lives. Subscribers read its changes.
pub const MESSAGES_KEPT_MS: u64 = 10_000;

/// Channels and patterns of a connection.
pub const SUBSCRIPTIONS_MAX: usize = 10_000;
/// About the memory of a subscription, without its name.
pub const SUBSCRIPTION_BYTES: usize = 1024;
/// With so many unsent bytes, the member runs no further command until the client reads.
pub const OUTPUT_BYTES_MAX: usize = 64 << 10;
/// Bytes of a pipeline that wait, and of the commands after a `MULTI`.
pub const QUEUE_BYTES_MAX: usize = 16 << 20;
/// Every connection may buffer so many bytes, whatever the others do.
pub const BUFFER_BYTES_FREE: usize = 32 << 10;
/// All connections together may buffer so many more. Beyond it, one that grows is closed.
pub const BUFFER_BYTES_SHARED: usize = 256 << 20;
/// Time for a client to read its last reply.
pub const CLOSING_TIMEOUT: Duration = Duration::from_secs(10);
