//! The limits of a request, a job and a connection.

use std::time::Duration;

use ringfence_core::{levels::LEVEL_TREE, limits};
use ringfence_service::limits::WRITES_DRAIN_TIMEOUT;

/// The number of databases, as in Redis.
pub const DATABASES: u8 = 16;
/// Maximum total bytes of a request's arguments, which is what fits into a transaction. A larger
/// request closes the connection.
pub const REQUEST_BYTES_MAX: usize = limits::REQUEST_BYTES_MAX;
/// Maximum number of arguments in a request, since even an empty argument takes memory. A request
/// with more closes the connection.
pub const ARGUMENTS_MAX: usize = 1 << 16;
/// Maximum bytes of an inline request, as in Redis.
pub const LINE_BYTES_MAX: usize = 64 << 10;
/// The approximate memory overhead of an argument or an element, beyond its own bytes.
pub const ITEM_BYTES: usize = 32;

/// Maximum number of keys and channels in one job. Each key needs two comparisons and an operation,
/// and the whole job must fit into one transaction.
pub const KEYS_MAX: usize = 10_000;
/// A job with more keys and channels needs a wide transaction.
pub const KEYS_NARROW_MAX: usize = 800;
/// A batch takes no further job once its keys, values and replies have this many bytes.
pub const BATCH_BYTES_MAX: usize = 1 << 20;
/// Maximum number of a connection's commands in one batch.
pub const PIPELINE_JOBS_MAX: usize = 1024;
/// A connection parses no further ahead once its waiting commands have this many bytes.
pub const PIPELINE_BYTES_MAX: usize = 512 << 10;
/// The longest TTL that the state allows, 285 years. Longer TTLs are shortened to this value.
pub const TTL_MS_MAX: u64 = limits::at(LEVEL_TREE).ttl_ms_max;
/// An absolute expiry time this far (ten years) ahead of the state's clock is a Unix time.
pub const DEADLINE_AHEAD_MS_MAX: i64 = 10 * 365 * 86_400_000;
/// Maximum bytes of a pattern. Matching takes up to this many steps for each byte of a name.
pub const PATTERN_BYTES_MAX: usize = 1024;
/// How long a job is retried while it conflicts with other writes. After that the member answers
/// `TRYAGAIN`.
pub const CONFLICTS_TIMEOUT: Duration = Duration::from_secs(5);
/// [`CONFLICTS_TIMEOUT`] for a renewal or an unlock, which libraries don't retry.
pub const UPKEEP_TIMEOUT: Duration = Duration::from_secs(60);

/// The processor time for one run of a job, beyond the time that its keys earn.
pub const RUN_TIME_MAX: Duration = Duration::from_millis(250);
/// The processor time that a job earns for each stored key, and each KiB of values, that it uses.
pub const RUN_TIME_PER_KEY: Duration = Duration::from_micros(250);
/// The memory limit for a script's interpreter, and also the limit on all data that a job reads,
/// writes and returns.
pub const RUN_BYTES_MAX: usize = 16 << 20;
/// Maximum bytes of a script's source. Lua's parser can't be interrupted, and takes quadratic time
/// in the worst case.
pub const SCRIPT_BYTES_MAX: usize = 64 << 10;
/// Maximum bytes of a member's script cache. When the cache is full, the oldest scripts are
/// evicted.
pub const SCRIPT_CACHE_BYTES_MAX: usize = 16 << 20;
/// How long the cluster keeps a loaded script, for the members that haven't cached it.
pub const SCRIPT_KEPT_MS: u64 = 86_400_000;
/// The TTL of the key that holds a channel's latest messages. Subscribers receive messages by
/// watching that key.
pub const MESSAGES_KEPT_MS: u64 = 10_000;

/// Maximum number of channels and patterns that a connection may subscribe to.
pub const SUBSCRIPTIONS_MAX: usize = 10_000;
/// The approximate memory overhead of a subscription, beyond its name.
pub const SUBSCRIPTION_BYTES: usize = 1024;
/// Once this many bytes are unsent, the member runs no further command until the client reads.
pub const OUTPUT_BYTES_MAX: usize = 64 << 10;
/// Maximum bytes of pipelined requests that are waiting to run. The same limit applies to the
/// commands queued after a `MULTI`.
pub const QUEUE_BYTES_MAX: usize = 16 << 20;
/// The bytes that every connection may buffer, regardless of the other connections.
pub const BUFFER_BYTES_FREE: usize = 32 << 10;
/// The size in bytes of a pool that all connections share for buffering beyond their own
/// `BUFFER_BYTES_FREE`. When the pool is used up, a connection whose buffers grow is closed.
pub const BUFFER_BYTES_SHARED: usize = 256 << 20;
/// How long a closing connection waits for the client to read its last reply.
pub const CLOSING_TIMEOUT: Duration = Duration::from_secs(10);
/// [`CLOSING_TIMEOUT`] while the member stops. It is short, because idle clients never close.
pub const STOPPING_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a stopping member keeps a connection at most, even if its client doesn't read.
pub const DRAIN_TIMEOUT: Duration = WRITES_DRAIN_TIMEOUT.saturating_add(STOPPING_TIMEOUT);
