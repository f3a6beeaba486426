//! Describes faults in plain sentences, for the reports.

use std::fmt;

use super::{
    faults::Fault,
    fields::{Kept, Ms, Of, Whom},
};
use crate::history::{Machine, Server};

impl Fault {
    /// Describes the fault in one sentence, without a full stop. `find` returns the server behind
    /// a role such as the leader, if that is known.
    #[must_use]
    pub fn sentence(&self, find: impl Fn(Whom) -> Option<Server>) -> String {
        let mut sentence = self.words(&|whom| name(whom, find(whom)));
        sentence[..1].make_ascii_uppercase();
        sentence
    }

    fn words(&self, name: &dyn Fn(Whom) -> String) -> String {
        use Fault::*;
        let it = self.victim().map(name).unwrap_or_default();
        let group = |servers: &[Whom], clients: &[u32]| {
            let clients = clients.iter().map(|client| format!("client {client}"));
            list(servers.iter().copied().map(name).chain(clients))
        };
        match self {
            Alone { whom, clients, ms } => format!("a partition cuts off {} for {ms}", group(&[*whom], clients)),
            Deaf { ms, .. } => format!("{it} receives nothing for {ms}"),
            Mute { ms, .. } => format!("all messages from {it} are lost for {ms}"),
            Split { side, clients, ms } => format!("a partition cuts off {} for {ms}", group(side, clients)),
            Bridge { middle, ms } => format!("only {} reaches both halves of the cluster for {ms}", name(*middle)),
            Flap { down_ms, ms, .. } => format!("for {ms}, {it} is cut off again and again, {down_ms} at a time"),
            Slow { by_ms, ms, .. } => format!("for {ms}, messages from {it} arrive {by_ms} late"),
            Swizzle { cut, ms, .. } => format!("servers {} are cut off in turn, and return after {ms}", list(cut)),
            Stranded { client, ms } => format!("client {client} reaches no server for {ms}"),
            Late { of, permille, by_ms, ms } => format!("for {ms}, {} are up to {by_ms} late", share(*permille, of)),
            Shuffled { of, by_ms, ms } => format!("for {ms}, {of} overtake each other by up to {by_ms}"),
            Twice { of, permille, ms, .. } => format!("for {ms}, {} arrive twice", share(*permille, of)),
            Lost { of, permille, ms } => format!("for {ms}, {} are lost", share(*permille, of)),
            Unanswered { of, permille, ms } => format!("for {ms}, {} lose their answers", share(*permille, of)),
            Severed { of, permille, ms } => format!("for {ms}, {} fail after their effect", share(*permille, of)),
            Strayed { of, permille, by_ms, ms } => {
                format!("for {ms}, {} fail at once, and arrive up to {by_ms} later", share(*permille, of))
            }
            Hanging { of, permille, ms } => format!("for {ms}, {} hang until they time out", share(*permille, of)),
            Broken { ms, .. } => format!("for {ms}, client connections to {it} break between messages"),
            Torn { ms, .. } => format!("for {ms}, client connections to {it} break in mid-message"),
            Stalled { by_ms, ms, .. } => format!("for {ms}, client connections to {it} stall by up to {by_ms}"),
            Kill { kept, down_ms, .. } => format!("{it} loses power for {down_ms}, and keeps {kept}"),
            Stop { down_ms, .. } => format!("{it} shuts down, and restarts after {down_ms}"),
            Pause { ms, .. } => format!("{it} is paused for {ms}"),
            Frozen { client, ms } => format!("client {client} is paused for {ms}"),
            FrozenAfter { ttl_percent } => format!("the answered client is paused for {ttl_percent} % of its TTL"),
            StrandedAfter { ttl_percent } => format!("the answered client is cut off for {ttl_percent} % of its TTL"),
            Off { client, down_ms } => format!("client {client} is switched off for {down_ms}"),
            Storm { times, down_ms, .. } => format!("{it} crashes {times} times, for {down_ms} each"),
            Blackout { kept, down_ms } => format!("all servers lose power for {down_ms}, and keep {kept}"),
            Rolling { down_ms, .. } => format!("the servers are upgraded in turn, and each is down for {down_ms}"),
            LostDisk { down_ms, .. } => format!("{it} is lost for good, and is replaced after {down_ms}"),
            EmptyDisk { down_ms, .. } => format!("{it} loses its disk, and returns empty after {down_ms}"),
            SlowSync { by_ms, ms, .. } => format!("for {ms}, each sync of {it} takes {by_ms}"),
            SlowApply { by_ms, ms, .. } => format!("for {ms}, {it} applies entries {by_ms} late"),
            FailingSync { ms, .. } => format!("the syncs of {it} fail for {ms}"),
            FullDisk { ms, .. } => format!("the disk of {it} is full for {ms}"),
            Rot { down_ms, .. } => format!("{it} is down for {down_ms}, and returns with a corrupt log record"),
            Clock { node, ppm } => clock(*node, *ppm),
            Grow { learns_ms } => format!("a new server joins, and becomes a voter after {learns_ms}"),
            Add {} => "a new server joins as a learner".to_owned(),
            Promote {} => "a learner becomes a voter".to_owned(),
            Remove { .. } => format!("{it} leaves the cluster"),
            Replace { .. } => format!("a new server replaces {it}"),
            Transfer { .. } => format!("leadership is handed to {it}"),
            Behind { ms, .. } => format!("{it} gets heartbeats but no entries for {ms}"),
            Apart { ms, .. } => format!("{it} is cut off from the other servers for {ms}"),
            Leaderless { ms } => format!("all servers are cut off from each other for {ms}"),
            SlowConfirm { by_ms, ms, .. } => format!("for {ms}, the reads of {it} are confirmed {by_ms} late"),
            Busy { ms, .. } => format!("for {ms}, {it} proposes an entry every few milliseconds"),
            FullState { room, ms } => format!("for {ms}, the state may grow by only {room} bytes"),
            DamagedStart { crash_step: 0, down_ms, .. } => format!("{it} returns after {down_ms} with a damaged log"),
            DamagedStart { crash_step, down_ms, .. } => {
                format!(
                    "{it} returns after {down_ms} with a damaged log, and loses power after step {crash_step} of its repair"
                )
            }
            DamagedMajority { more, ms, .. } => {
                format!("a majority of servers, {it} among them, and up to {more} more have damaged logs for {ms}")
            }
            Decay { part, .. } => format!("{it} runs while a bit flips in a {}", super::fields::Field::show(part)),
            DeletedLog { .. } => format!("{it} runs while its log is deleted"),
            LowSpace { free_mib, ms, .. } => format!("{it} has only {free_mib} MiB of free space for {ms}"),
            FailedRead { reads, down_ms, .. } => {
                format!("{it} restarts after {down_ms}, and a read fails after {reads} others")
            }
            OnlySnapshots { down_ms, .. } => format!("{it} loses its log, and restarts after {down_ms}"),
            OnlyLog { down_ms, .. } => format!("{it} loses its snapshots, and restarts after {down_ms}"),
            Twin { ms, .. } => format!("a second cluster of the same name takes the address of {it} for {ms}"),
            FormerDisk { ms, .. } => format!("{it} gets a new disk, and later runs on its former one for {ms}"),
            RolledBack { back_ms, .. } => format!("{it} restarts from a copy of its disk that is {back_ms} old"),
            Misapplied { .. } => format!("{it} applies one entry wrongly"),
        }
    }
}

fn name(whom: Whom, found: Option<Server>) -> String {
    match (whom, found) {
        (Whom::Leader, Some(id)) => format!("server {id} (the leader)"),
        (Whom::Server(id), _) | (_, Some(id)) => format!("server {id}"),
        (Whom::Leader, None) => "the leader".to_owned(),
        (Whom::Follower(place), None) => format!("follower {place}"),
        (Whom::There, None) => "the server of that event".to_owned(),
        (Whom::Peer, None) => "the peer of that event's server".to_owned(),
    }
}

fn share(permille: u32, of: &Of) -> String {
    format!("{} % of {of}", f64::from(permille) / 10.0)
}

fn clock(node: Machine, ppm: i64) -> String {
    let owner = match node {
        Machine::Server(id) => format!("server {id}"),
        Machine::Client(client) => format!("client {client}"),
    };
    let way = if ppm < 0 { "slow" } else { "fast" };
    format!("the clock of {owner} runs {} % {way}", ppm.unsigned_abs() as f64 / 10_000.0)
}

/// Joins the items as in "1, 2 and 3".
pub(super) fn list(items: impl IntoIterator<Item: ToString>) -> String {
    let mut items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    let last = items.pop().unwrap_or_else(|| "none".to_owned());
    if items.is_empty() { last } else { format!("{} and {last}", items.join(", ")) }
}

impl fmt::Display for Ms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 < 1000 { write!(f, "{} ms", self.0) } else { write!(f, "{:.1} s", self.0 as f64 / 1000.0) }
    }
}

impl fmt::Display for Of {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Of::Raft => "the messages between servers",
            Of::Calls => "the clients' calls",
            Of::Both => "all messages",
            Of::Batches => "the forwarded writes",
        })
    }
}

impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Kept::Nothing => f.write_str("no unsynced write"),
            Kept::Writes(writes) => write!(f, "{writes} of the unsynced writes"),
            Kept::All => f.write_str("all unsynced writes"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sentence_names_the_server_and_has_units() {
        let sentence = |text: &str, found| text.parse::<Fault>().unwrap().sentence(|_| found);
        assert_eq!(
            sentence("torn whom=leader permille=1000 ms=40", Some(2)),
            "For 40 ms, client connections to server 2 (the leader) break in mid-message"
        );
        assert_eq!(
            sentence("alone whom=leader clients=1,3 ms=2500", None),
            "A partition cuts off the leader, client 1 and client 3 for 2.5 s"
        );
        assert_eq!(sentence("lost of=both permille=35 ms=9", None), "For 9 ms, 3.5 % of all messages are lost");
        assert_eq!(sentence("clock node=c2 ppm=-4900", None), "The clock of client 2 runs 0.49 % slow");
    }
}
