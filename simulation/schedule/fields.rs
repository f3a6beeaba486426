//! The fields of faults. Each can be printed, parsed and reduced to a milder value for shrinking.

use crate::history::Machine;

pub trait Field: Sized {
    /// Formats the field as one word.
    fn show(&self) -> String;

    /// Parses the output of [`Field::show`].
    ///
    /// # Errors
    /// If `word` is malformed. The message describes the expected form.
    fn read(word: &str) -> Result<Self, String>;

    /// Returns a milder value, if there is one.
    fn smaller(&self) -> Option<Self> {
        None
    }
}

/// A duration in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ms(pub u64);

/// The server that a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Whom {
    Server(u64),
    Leader,
    /// The `n`th follower, counting from 1, with the followers sorted by id.
    Follower(u8),
    /// The server on which the triggering event happened.
    There,
    /// That server's counterpart: its leader, or its first follower if it leads.
    Peer,
}

impl Whom {
    /// Picks the server from `servers`, which must be in order of their ids. Returns `None` if no
    /// server matches.
    #[must_use]
    pub fn among(self, servers: &[u64], leader: Option<u64>, there: Option<u64>) -> Option<u64> {
        match self {
            Self::Server(id) => servers.contains(&id).then_some(id),
            Self::Leader => leader,
            Self::Follower(place) => {
                let mut followers = servers.iter().copied().filter(|id| Some(*id) != leader);
                followers.nth(usize::from(place.max(1)) - 1)
            }
            Self::There => there.filter(|id| servers.contains(id)),
            Self::Peer if there == leader => Self::Follower(1).among(servers, leader, there),
            Self::Peer => leader,
        }
    }
}

/// The unsynced writes that survive a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kept {
    Nothing,
    /// The oldest `n` unsynced writes survive.
    Writes(u32),
    All,
}

/// The messages that a fault affects: Raft messages, client calls, both, or only the writes that
/// followers forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Of {
    Raft,
    Calls,
    Both,
    Batches,
}

/// A kind of file on a server's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Record,
    Snapshot,
    MemberFile,
}

impl Field for Part {
    fn show(&self) -> String {
        match self {
            Self::Record => "record",
            Self::Snapshot => "snapshot",
            Self::MemberFile => "member-file",
        }
        .to_owned()
    }

    fn read(word: &str) -> Result<Self, String> {
        let found = [Self::Record, Self::Snapshot, Self::MemberFile].into_iter().find(|part| part.show() == word);
        found.ok_or_else(|| format!("`{word}` is no record, snapshot or member-file"))
    }
}

pub(super) fn number<T: std::str::FromStr>(word: &str) -> Result<T, String> {
    word.parse().map_err(|_| format!("`{word}` is no number, or is out of range"))
}

impl Field for Ms {
    fn show(&self) -> String {
        self.0.to_string()
    }

    fn read(word: &str) -> Result<Self, String> {
        number(word).map(Self)
    }

    fn smaller(&self) -> Option<Self> {
        (self.0 > 1).then_some(Self(self.0 / 2))
    }
}

/// A field that is a plain number.
trait Number: ToString + std::str::FromStr {}
impl Number for u32 {}
impl Number for u64 {}
impl Number for i64 {}

impl<T: Number> Field for T {
    fn show(&self) -> String {
        self.to_string()
    }

    fn read(word: &str) -> Result<Self, String> {
        number(word)
    }
}

impl Field for Whom {
    fn show(&self) -> String {
        match self {
            Whom::Server(id) => id.to_string(),
            Whom::Leader => "leader".to_owned(),
            Whom::Follower(place) => format!("follower-{place}"),
            Whom::There => "there".to_owned(),
            Whom::Peer => "peer".to_owned(),
        }
    }

    fn read(word: &str) -> Result<Self, String> {
        match (word, word.strip_prefix("follower-")) {
            ("leader", _) => Ok(Whom::Leader),
            ("there", _) => Ok(Whom::There),
            ("peer", _) => Ok(Whom::Peer),
            (_, Some(place)) => number(place).map(Whom::Follower),
            _ => number(word)
                .map(Whom::Server)
                .map_err(|_| format!("`{word}` is no server: an id, leader, follower-N, there or peer")),
        }
    }
}

impl Field for Machine {
    fn show(&self) -> String {
        match self {
            Machine::Server(id) => format!("s{id}"),
            Machine::Client(number) => format!("c{number}"),
        }
    }

    fn read(word: &str) -> Result<Self, String> {
        match (word.strip_prefix('s'), word.strip_prefix('c')) {
            (Some(id), _) => number(id).map(Machine::Server),
            (_, Some(machine)) => number(machine).map(Machine::Client),
            _ => Err(format!("`{word}` is no machine: sID for a server, cNUMBER for a client")),
        }
    }
}

impl Field for Kept {
    fn show(&self) -> String {
        match self {
            Kept::Nothing => "nothing".to_owned(),
            Kept::Writes(writes) => writes.to_string(),
            Kept::All => "all".to_owned(),
        }
    }

    fn read(word: &str) -> Result<Self, String> {
        match word {
            "nothing" => Ok(Kept::Nothing),
            "all" => Ok(Kept::All),
            writes => number(writes).map(Kept::Writes),
        }
    }
}

impl Field for Of {
    fn show(&self) -> String {
        format!("{self:?}").to_lowercase()
    }

    fn read(word: &str) -> Result<Self, String> {
        let found = [Of::Raft, Of::Calls, Of::Both, Of::Batches].into_iter().find(|of| of.show() == word);
        found.ok_or_else(|| format!("`{word}` is no kind of messages: raft, calls, both or batches"))
    }
}

/// A list is written with commas, and an empty list is written as `none`.
impl<T: Field> Field for Vec<T> {
    fn show(&self) -> String {
        if self.is_empty() { "none".to_owned() } else { self.iter().map(T::show).collect::<Vec<_>>().join(",") }
    }

    fn read(word: &str) -> Result<Self, String> {
        if word == "none" { Ok(Vec::new()) } else { word.split(',').map(T::read).collect() }
    }
}
