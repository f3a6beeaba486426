//! The arguments of `ringfence kv`.

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};

use ringfence_client::SortBy;

use super::{ReadArgs, any_number, holds, number, revisions, session_id, sort, tls::file};

/// The subcommands of `kv`.
#[derive(Debug, Subcommand)]
pub enum KvCommand {
    /// Write one key.
    #[command(after_help = "\
Examples:
  ringfence kv put config/rate 100
  ringfence kv put config/site.toml --file site.toml
  echo hello | ringfence kv put greeting                     without VALUE: standard input, to its end
  ringfence kv put jobs/ payload --sequential                jobs/00000000000000000001
  ringfence kv put jobs/7 --keep-value --session 1f0c9a7be23d4455
                                                             hand the job to another worker's session
  ringfence kv put result 42 --holds nightly=12              refused (exit code 3) once the token no longer holds the lock")]
    Put(PutArgs),
    /// Print the value of one key.
    #[command(after_help = "\
Examples:
  ringfence kv get config/rate
  ringfence kv get config/rate --revision 17       the value at that revision
  ringfence kv get logo.png --raw > logo.png       the bytes, with no line end added
  ringfence --json kv get config/rate --stale      from whichever member answers, without a quorum

Exit code 3 if there is no such key.")]
    Get(GetArgs),
    /// List keys in order.
    #[command(after_help = "\
Examples:
  ringfence kv list                                every key
  ringfence kv list config/                        keys with this prefix
  ringfence kv list --from a --to m --limit 20     a <= key < m
  ringfence kv list services --children            services/NAME, each NAME once
  ringfence kv list jobs/ --count
  ringfence kv list jobs/ --sort mod --reverse --limit 10
                                                   the keys that changed last
  ringfence kv list jobs/ --modified 4711..        the keys that changed from this revision on

Claims of locks and elections are keys too, named NAME/SESSION. The list marks them.")]
    List(ListArgs),
    /// Delete one key, a prefix or a range.
    #[command(after_help = "\
Examples:
  ringfence kv delete config/rate
  ringfence kv delete config/ --prefix --prev      prints the deleted keys
  ringfence kv delete a --to m                     a <= key < m

Deleting nothing is not an error. Claims of locks and elections are keys, too (NAME/SESSION): --prefix
and --to skip them, and report how many were skipped. To delete a claim, use `ringfence lock release`.

A deletion is atomic, and covers at most 10000 keys. --in-parts deletes more, in several revisions, from the
last key backwards. That also happens by itself if more than 127 claims are among the keys, or for more than
10000 ZooKeeper nodes:
  ringfence kv delete jobs/ --prefix --in-parts    any number of keys
  ringfence kv delete zk/queue/ --prefix           all nodes below /queue")]
    Delete(DeleteArgs),
    /// Show who changed or deleted keys, newest change first.
    #[command(after_help = "\
Examples:
  ringfence kv history config/rate
  ringfence kv history config/rate --limit 1
  ringfence kv history config/ --prefix --since 12h
  ringfence kv history config/ --prefix --since 03:00 --until 03:30

Beyond the last compaction, the members keep a lasting record. It lacks claims, keys with a session or an expiry,
and the short-lived versions of busy keys, whose VERSION then skips numbers. A warning names any other gap.")]
    History(HistoryArgs),
    /// Set the keys of a prefix back to a time, a revision or a backup.
    #[command(after_help = "\
Examples:
  ringfence kv restore config/ --time 03:00                show the changes, and ask before writing
  ringfence kv restore config/ --revision 4711 --dry-run   only show them
  ringfence kv restore config/ --backup nightly.backup --yes

Keys get their earlier values, and keys that were created since are deleted. Claims, keys with a session or an
expiry, and the records of `once` are listed and left alone.

If a version is missing, the command names the key, and writes nothing (exit code 1). If a key changes after it
was shown, the command stops before that key (exit code 3). Up to 128 keys are written in one revision.")]
    Restore(RestoreArgs),
    /// Erase the earlier values of keys, such as a leaked secret, from the history and the record.
    #[command(after_help = "\
Examples:
  ringfence kv purge config/password
  ringfence kv purge secrets/ --prefix

Overwrite or delete the key first, because its current value stays. So do the names, times and authors of its
changes. The history of all keys is compacted as far as it has the values, which ends watches that lag further.
Members that are away purge when they return. It needs an admin while roles are on.")]
    Purge(PurgeArgs),
    /// Run a transaction: apply --then if all comparisons hold, and otherwise --else.
    #[command(after_help = TXN_HELP)]
    Txn(TxnArgs),
    /// Discard the history before a revision.
    #[command(after_help = "\
Examples:
  ringfence kv compact 1000

Reads and watches from below the revision are refused afterwards.")]
    Compact {
        /// The oldest revision that stays readable, from 1 to the current revision.
        #[arg(allow_negative_numbers = true, value_parser = any_number)]
        revision: u64,
    },
    /// Raise the cluster's revision, so that all later tokens are greater.
    #[command(after_help = "\
Examples:
  ringfence kv advance 5000000
  ringfence kv advance \"$(date +%s)000000\"    above every cluster that was founded or restored earlier

Use it if a resource has seen tokens of another cluster. No key changes, and the history up to the revision is
discarded. It can't be undone, and JavaScript rounds tokens above 9007199254740991. It needs an admin while roles
are on.")]
    Advance {
        /// The least revision that the cluster has afterwards.
        #[arg(allow_negative_numbers = true, value_parser = any_number)]
        revision: u64,
    },
}

const TXN_HELP: &str = "\
Comparisons (--if), all of which must hold; relations are = != < >
  version(KEY)=N   create(KEY)=REV   mod(KEY)=REV   session(KEY)=ID   these are 0 for an absent key
  value(KEY)=TEXT
  exists(KEY)      absent(KEY)
  every absent(PREFIX)               `every` before one of these: it holds for each key with this prefix
  holds(LOCK)=TOKEN                  the token is a current owner of the lock or the election

Operations (--then, --else), applied in order
  put KEY VALUE [session=ID] [sequential] [prev] [keep-session]
  put KEY '' keep-value [session=ID] [prev]
  get KEY
  list PREFIX [keys-only] [count] [limit=N] [sort=ORDER] [reverse]
  delete KEY [prefix] [prev]

Quote keys and values with spaces, brackets or special bytes: \"two words\" (escapes \\n \\t \\r \\0 \\\" \\\\ \\xNN \\u{N})
or 'literal text'.

Examples:
  ringfence kv txn --if 'absent(config/rate)' --then 'put config/rate 100' --else 'get config/rate'
  ringfence kv txn --if 'holds(nightly)=12' --then 'put result done' --then 'delete todo'
  ringfence kv txn --file txn.json
  echo '{\"if\":[{\"key\":\"k\",\"version\":0}],\"then\":[{\"put\":{\"key\":\"k\",\"value\":\"v\"}}]}' | ringfence kv txn

Without --if, --then, --else and --file the transaction is read from standard input, as JSON (see docs/cli.md), where an
operation may be a transaction, too.
The answer holds 3 MiB, and 10000 keys of each list. A transaction that would list more and also write is refused.
Exit code 3 if a comparison doesn't hold, even if --else was applied.";

/// The arguments of `kv put`.
#[derive(Debug, Args)]
pub struct PutArgs {
    /// The key; with --sequential, its prefix.
    pub key: OsString,
    /// The value. If omitted, it is read from standard input.
    pub value: Option<OsString>,
    /// Read the value from this file, byte for byte; `-` is standard input.
    #[arg(long, value_name = "PATH", conflicts_with = "value", value_parser = file("--file"))]
    pub file: Option<PathBuf>,
    /// Bind the key to this session, so that the key is deleted when the session ends.
    #[arg(long, value_name = "ID", value_parser = session_id)]
    pub session: Option<u64>,
    /// Keep the value of an existing key, and change only its session.
    #[arg(long, conflicts_with_all = ["value", "file", "sequential", "keep_session"])]
    pub keep_value: bool,
    /// Keep the session of an existing key.
    #[arg(long, conflicts_with_all = ["session", "sequential"])]
    pub keep_session: bool,
    /// Append an increasing 20-digit counter to the key, and print the resulting key.
    #[arg(long)]
    pub sequential: bool,
    /// Also print the previous version.
    #[arg(long)]
    pub prev: bool,
    /// Write only if this token currently holds this lock.
    #[arg(long, value_name = "LOCK=TOKEN", value_parser = holds)]
    pub holds: Option<(String, u64)>,
    /// KEY and VALUE are base64.
    #[arg(long)]
    pub base64: bool,
}

/// The arguments of `kv get`.
#[derive(Debug, Args)]
pub struct GetArgs {
    /// The key.
    pub key: OsString,
    /// Read the key as of this revision.
    #[arg(long, value_name = "REV", allow_negative_numbers = true, value_parser = any_number)]
    pub revision: Option<u64>,
    /// Print only the value's bytes, without a trailing newline.
    #[arg(long, conflicts_with = "json")]
    pub raw: bool,
    #[command(flatten)]
    pub read: ReadArgs,
    /// KEY is base64.
    #[arg(long)]
    pub base64: bool,
}

/// The arguments of `kv list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// The keys' prefix; with --children, their parent path.
    pub prefix: Option<OsString>,
    /// First key of the range (inclusive).
    #[arg(long, value_name = "KEY", conflicts_with_all = ["prefix", "children"])]
    pub from: Option<OsString>,
    /// End of the range (exclusive).
    #[arg(long, value_name = "KEY", conflicts_with_all = ["prefix", "children"], requires = "from")]
    pub to: Option<OsString>,
    /// Only the direct children of the path PREFIX.
    #[arg(long, requires = "prefix")]
    pub children: bool,
    /// Print only the keys, without values.
    #[arg(long)]
    pub keys_only: bool,
    /// Print only the number of keys.
    #[arg(long, conflicts_with_all = ["limit", "reverse", "keys_only"])]
    pub count: bool,
    /// Maximum number of keys. By default, all of them.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = any_number)]
    pub limit: Option<u64>,
    /// List in descending order.
    #[arg(long)]
    pub reverse: bool,
    /// Sort by version, create or mod revision, or value. Lists only as many keys as fit in one
    /// response.
    #[arg(long, value_name = "ORDER", conflicts_with_all = ["children", "count"], value_parser = sort)]
    pub sort: Option<SortBy>,
    /// Only keys that were created in these revisions: 5..9 (both included), 5.., ..9.
    #[arg(long, value_name = "REVS", conflicts_with_all = ["children", "count"], value_parser = revisions)]
    pub created: Option<RangeInclusive<u64>>,
    /// Only keys that were last changed in these revisions.
    #[arg(long, value_name = "REVS", conflicts_with_all = ["children", "count"], value_parser = revisions)]
    pub modified: Option<RangeInclusive<u64>>,
    /// List the keys as of this revision.
    #[arg(long, value_name = "REV", allow_negative_numbers = true, value_parser = any_number)]
    pub revision: Option<u64>,
    #[command(flatten)]
    pub read: ReadArgs,
    /// PREFIX, --from and --to are base64.
    #[arg(long)]
    pub base64: bool,
}

/// The arguments of `kv delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// The key; with --prefix, the prefix; with --to, the first key of the range.
    pub key: OsString,
    /// Delete all keys that begin with KEY.
    #[arg(long, conflicts_with = "to")]
    pub prefix: bool,
    /// Delete the range from KEY (inclusive) to this key (exclusive).
    #[arg(long, value_name = "END")]
    pub to: Option<OsString>,
    /// If the keys are too many for one deletion, delete them in several revisions. A failure then
    /// leaves the first keys in place.
    #[arg(long)]
    pub in_parts: bool,
    /// Print the deleted keys.
    #[arg(long)]
    pub prev: bool,
    /// Delete only if this token currently holds this lock.
    #[arg(long, value_name = "LOCK=TOKEN", value_parser = holds)]
    pub holds: Option<(String, u64)>,
    /// KEY and --to are base64.
    #[arg(long)]
    pub base64: bool,
}

/// The arguments of `kv history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// The key; with --prefix, the prefix.
    pub key: OsString,
    /// Show all keys that begin with KEY, except the claims of locks.
    #[arg(long)]
    pub prefix: bool,
    /// Leave out earlier changes: an age such as 2h, or a time in UTC such as 03:00 or
    /// 2026-03-01T03:00.
    #[arg(long, value_name = "TIME", value_parser = crate::moment::parse)]
    pub since: Option<u64>,
    /// Leave out later changes.
    #[arg(long, value_name = "TIME", value_parser = crate::moment::parse)]
    pub until: Option<u64>,
    /// Maximum number of changes. By default 1000 of a key, and all of a prefix.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = number::<u32>(1..=1_000_000_000))]
    pub limit: Option<u32>,
    #[command(flatten)]
    pub read: ReadArgs,
    /// KEY is base64.
    #[arg(long)]
    pub base64: bool,
}

/// The arguments of `kv restore`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("moment").required(true))]
pub struct RestoreArgs {
    /// The keys' prefix.
    pub prefix: OsString,
    /// Go back to this time: an age such as 2h, or a time in UTC such as 03:00 or 2026-03-01T03:00.
    #[arg(long, group = "moment", value_name = "TIME", value_parser = time_with_unit)]
    pub time: Option<u64>,
    /// Go back to the state after this revision.
    #[arg(long, group = "moment", value_name = "REV", allow_negative_numbers = true, value_parser = number::<u64>(1..=u64::MAX))]
    pub revision: Option<u64>,
    /// Go back to the state in this file of `ringfence backup`.
    #[arg(long, group = "moment", value_name = "FILE", value_parser = file("--backup"))]
    pub backup: Option<PathBuf>,
    /// Only show what would change.
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Write without asking. Otherwise the answer is read from standard input.
    #[arg(long, short)]
    pub yes: bool,
    /// Restore the other keys if some lack a version, or change meanwhile. The command still fails.
    #[arg(long)]
    pub partial: bool,
    /// PREFIX is base64.
    #[arg(long)]
    pub base64: bool,
}

/// A bare number may be a revision, or a time without its colon, and a restore mustn't guess.
fn time_with_unit(text: &str) -> Result<u64, String> {
    if ringfence_input::values::bare(text).bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("give an age with its unit, such as 30m, a time such as 03:10, or use --revision".to_owned());
    }
    crate::moment::parse(text)
}

/// The arguments of `kv purge`.
#[derive(Debug, Args)]
pub struct PurgeArgs {
    /// The key; with --prefix, the prefix.
    pub key: OsString,
    /// Purge all keys that begin with KEY.
    #[arg(long)]
    pub prefix: bool,
    /// KEY is base64.
    #[arg(long)]
    pub base64: bool,
}

/// The arguments of `kv txn`.
#[derive(Debug, Args)]
pub struct TxnArgs {
    /// A comparison; may be repeated, all must hold.
    #[arg(long = "if", value_name = "COMPARISON")]
    pub compare: Vec<String>,
    /// An operation to apply if all comparisons hold; may be repeated.
    #[arg(long, value_name = "OPERATION")]
    pub then: Vec<String>,
    /// An operation to apply if a comparison fails; may be repeated.
    #[arg(long = "else", value_name = "OPERATION")]
    pub otherwise: Vec<String>,
    /// Read the transaction from this file, as JSON; `-` is standard input.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["compare", "then", "otherwise"], value_parser = file("--file"))]
    pub file: Option<PathBuf>,
}
