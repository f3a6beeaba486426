//! Hints that tell the user what to do after a client error or a refusal by the cluster.

use ringfence_client::Error;

const VERSIONS: &str = "compare `ringfence --version` with the versions in `ringfence cluster status`";
const SESSIONS: &str = "`ringfence session list` shows the live sessions";
const ROLES: &str = "`ringfence whoami` shows your user and roles; an admin can grant more";
/// No login helps at a port that refuses its caller while roles are off.
pub(crate) const CLOSED_PORT: &str = "on the member's machine, add --credentials DATA_DIR/.machine-token";
const OWNERS: &str = "`ringfence lock show NAME` shows its owners and waiters";

/// Returns the hint for an error.
pub fn next_step(error: &Error) -> &'static str {
    match error {
        Error::Unavailable { .. } => {
            "is a server running there? `ringfenced --dev` starts a development server, --endpoints names another, and \
             `ringfence cluster status` shows which members answer"
        }
        Error::Timeout { .. } => {
            "give it more time with --timeout, or look at the members with `ringfence cluster status`"
        }
        Error::Untrusted { .. } => {
            "fix the cause in the message: --cacert is the CA of the members, --cert and --cert-key are this client's own; without TLS \
             leave all three out, and look for RINGFENCE_CACERT in the environment"
        }
        Error::Unknown { .. } => {
            "`ringfence kv get` and `kv history`, `lock show` or `cluster members` show whether it was done"
        }
        Error::AnswerLost { .. } => "`ringfence kv get` and `kv history` show its result",
        Error::SessionLost { .. } => SESSIONS,
        Error::NotHeld { .. } => OWNERS,
        Error::LockHeld { .. } => "wait for it with --wait, or find its owner with `ringfence lock show NAME`",
        Error::Compacted { .. } | Error::TooSlow { .. } => {
            "`ringfence watch PREFIX --snapshot` starts from the present state; read without --revision"
        }
        Error::InvalidArgument { .. } => "`ringfence help NOUN VERB` shows the valid values",
        Error::Refused { message, .. } if message.contains("may not use this port") => CLOSED_PORT,
        Error::Refused { reason, message, .. } if reason == "INVALID_ARGUMENT" && is_forbidden_watch(message) => ROLES,
        Error::Refused { reason, message, .. } if reason == "INVALID_KEY" && message.contains("ZooKeeper's tree") => {
            "write the node with a ZooKeeper client, or use a key outside zk/"
        }
        Error::Refused { reason, message, .. } if reason == "INVALID_RANGE" && message.contains("ZooKeeper node") => {
            "`ringfence kv delete KEY/ --prefix` deletes all nodes below KEY"
        }
        Error::Refused { reason, .. } => after_refusal(reason).unwrap_or(VERSIONS),
        _ => VERSIONS,
    }
}

/// Only the message tells this case from an invalid watch, because `WatchCanceled` is released, and
/// can get no new reason or field.
fn is_forbidden_watch(message: &str) -> bool {
    message.contains("access rules") || message.contains(" may not read ")
}

/// Returns the hint for a refusal's reason, or `None` if the reason is unknown.
fn after_refusal(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "ATTACHED_ELSEWHERE" | "PREDECESSOR_MISSING" => "open a session of your own",
        "BACKUPS_RUNNING" => "wait until a running backup has finished, or name another member with --endpoints",
        "BACKUP_TOO_SLOW" => "write the file to a faster disk, or nearer to the member",
        "DUPLICATE_KEY" => "write each key at most once in a list of operations",
        "FORBIDDEN" => ROLES,
        "INVALID_ADDRESS" => "write HOST:PORT, as members and clients can reach it, for example 10.0.0.4:7601",
        "INVALID_ARGUMENT" => "`ringfence help NOUN VERB` shows the valid values",
        "INVALID_KEY" => "a key is 1 to 4096 bytes",
        "INVALID_NAME" => "a name is 1 to 1024 bytes of text without control characters",
        "INVALID_RANGE" => "the first key must be below the last; a range to delete can't be everything",
        "KEY_ABSENT" => "write the key with its value; `ringfence kv list` shows the existing keys",
        "KEY_IS_CLAIM" => "change it through `ringfence lock` or `ringfence elect`",
        "KEY_NOT_CLAIM" => {
            "use another name: an ordinary key is stored where the claim would be; `ringfence kv list` shows it"
        }
        "LAST_VOTER" => "add another member and promote it first",
        "LEARNER_LAGS" => {
            "check that it runs, and wait until `ringfence cluster status` shows that it has caught up, or use --force"
        }
        "LEVEL_TOO_LOW" => "upgrade all members to one version; `ringfence cluster status` shows each member's version",
        "LIMIT_EXCEEDED" | "REQUEST_TOO_LARGE" => "make the request smaller, or split it; the message gives the limit",
        "LOCKS_OUT" => "give yourself a role that may do everything first",
        "MEMBERS_CHANGING" => "wait until `ringfence cluster members` shows the previous change, and try again",
        "MEMBER_EXISTS" => {
            "give the new member a node id that this cluster never had; if a learner was added with wrong addresses, `ringfence cluster remove` it, \
             and add it again"
        }
        "MEMBER_NOT_ELIGIBLE" => {
            "wait until `ringfence cluster status` shows that it has caught up and that its disk is healthy, or name another voter"
        }
        "MEMBER_UNREACHABLE" => "bring it back, or name another voter; without an id, the cluster picks one",
        "MEMBER_UNKNOWN" => "`ringfence cluster members` lists the members",
        "MODE_MISMATCH" => {
            "all callers must use the name in the same mode: as a lock (exclusive or --shared), or with --permits"
        }
        "NOT_A_VOTER" => {
            "name a voter, as `ringfence cluster members` lists them, or `ringfence cluster promote` it first"
        }
        "PASSWORD_WRONG" | "SESSION_FOREIGN" => "open another session",
        "PERMITS_MISMATCH" => "all callers must give the same --permits, unless the lock has a number of its own",
        "QUORUM_AT_RISK" => {
            "bring back the members that the message names, or remove them first if they are dead; --force removes it anyway"
        }
        "REVISION_FUTURE" => "`ringfence cluster status` shows the newest revision",
        "ROLE_UNKNOWN" | "USER_UNKNOWN" => "check the name with `ringfence user list` or `ringfence role list`",
        "RULES_CHANGED" => "run the command again",
        "SEQUENCE_REUSED" | "SEQUENCE_TOO_OLD" => "run the command again, after you have checked its result",
        "SESSION_EXISTS" => "run the command again",
        "STATE_FULL" => {
            "delete keys that you no longer need, or raise the limit that the message names (state_bytes_max if it names none); `ringfence cluster status` shows how full it is"
        }
        "TTL_OUT_OF_RANGE" => "give a --ttl (for `once`, also a --keep) between 500ms and the maximum in the message",
        "UNIDENTIFIED" => "log in again: `ringfence login NAME`",
        "UNSAFE_FOUNDING" => "restart one member at a time; a cluster of one member stops serving until it is back",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The `.proto` files, whose comments list the refusal reasons of each call.
    const PROTOCOL: &[&str] = &[
        include_str!("../../../../proto/ringfence/v1/access.proto"),
        include_str!("../../../../proto/ringfence/v1/cluster.proto"),
        include_str!("../../../../proto/ringfence/v1/election.proto"),
        include_str!("../../../../proto/ringfence/v1/kv.proto"),
        include_str!("../../../../proto/ringfence/v1/lock.proto"),
        include_str!("../../../../proto/ringfence/v1/session.proto"),
    ];

    /// Upper-case words in those files that need no hint: gRPC codes, enum values, and reasons that
    /// the client converts to other errors.
    const NOT_REFUSALS: &[&str] = &[
        "ALREADY_EXISTS",
        "CLAIM_LOST",
        "CONSISTENCY_STALE",
        "DEADLINE_EXCEEDED",
        "FAILED_PRECONDITION",
        "HOLD_STATE_HELD",
        "HOLD_STATE_LOST",
        "LOCK_HELD",
        "LOCK_MODE_SEMAPHORE",
        "NOT_FOUND",
        "NOT_OWNER",
        "NO_LEADER",
        "OUT_OF_RANGE",
        "REPLY_NOT_KEPT",
        "RESOURCE_EXHAUSTED",
        "REVISION_COMPACTED",
        "SESSION_EXPIRED",
        "SESSION_UNKNOWN",
        "TOKEN_STALE",
        "WAIT_TIMEOUT",
    ];

    #[test]
    fn every_refusal_of_the_protocol_has_a_next_step() {
        let comments = PROTOCOL.iter().flat_map(|file| file.lines()).filter_map(|line| line.split_once("//"));
        let words = comments
            .flat_map(|(_, comment)| comment.split(|letter: char| letter != '_' && !letter.is_ascii_uppercase()));
        let mut reasons: Vec<&str> = words.filter(|word| word.trim_matches('_').contains('_')).collect();
        reasons.sort_unstable();
        reasons.dedup();
        assert!(reasons.contains(&"LIMIT_EXCEEDED"), "the comments are read: {reasons:?}");
        let helpless: Vec<_> = reasons
            .into_iter()
            .filter(|reason| !NOT_REFUSALS.contains(reason) && after_refusal(reason).is_none())
            .collect();
        assert!(helpless.is_empty(), "{helpless:?}");
    }
}
