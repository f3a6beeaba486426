//! Profiles: presets that choose which faults and workloads a seed emphasizes.

use std::str::FromStr;

use super::Family;

/// A preset that chooses which faults and workloads a seed emphasizes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Profile {
    /// Any fault can occur, and clock drift stays within the allowed maximum. The seed determines
    /// which families of faults are enabled, and how intense they are.
    #[default]
    Default,
    /// Followers forward writes whose answers get lost, while they lag, the state is full, and the
    /// leader changes.
    Fates,
    /// Only short pauses and short losses of packets, or only failovers. Callers that don't retry
    /// must see no error.
    Hiccups,
    Calm,
    /// Bits flip and reads fail on one, most or all disks, and the members repair themselves.
    Damage,
    Five,
    /// Clocks drift by more than the allowed maximum. Only the guarantees that don't depend on
    /// clocks, such as fencing, must hold.
    Drift,
    /// Servers that crash all the time.
    Storm,
    /// Link and message faults at their highest intensity.
    Network,
    /// Disk faults at their highest intensity.
    Disk,
    /// Servers lose their disks at the worst possible times, and come back with empty disks.
    LostDisk,
    /// Disks that lose their log or their snapshots, and second clusters of the same name.
    Mishaps,
    /// One disk is rolled back, or one entry is applied wrongly. Writes may be lost, but the
    /// members must reach the same state again.
    Lies,
    /// Members that come and go all the time.
    Members,
    /// The servers store their logs with the real sled engine, in real directories. Processes are
    /// killed, but disks have no faults.
    Sled,
    /// All kinds of workers run, and faults are timed to hit rare situations.
    Moments,
    /// ZooKeeper clients and expiring keys, in addition to the usual workload.
    ZooKeeper,
    /// Redis clients, either alone or in addition to the usual workload.
    Redis,
    /// Clients use sets of locks, priorities and `max_hold`. They compete for the same lock names
    /// with clients that take single locks, and with etcd clients.
    Sets,
    /// A fleet of processes uses this pattern instead of the usual workload. The processes fail
    /// often.
    Fleet(Pattern),
}

/// The pattern that a fleet uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pattern {
    /// Processes that divide work into shares.
    Shards,
    /// Workers that run a saga. Their calls to services arrive late.
    Sagas,
    /// Writers and consumers of streams, with retention.
    Streams,
    /// Views that mirror a key prefix while its history is being compacted.
    Views,
    /// Registered instances, called through a circuit breaker.
    Breaker,
    /// Callers that share a rate limit.
    Rate,
    /// Callers that use the `once` pattern, in which each run must succeed only once.
    Once,
}

/// Each profile with its name and a one-line description.
const TABLE: &[(Profile, &str, &str)] = &[
    (Profile::Default, "default", "everything, each seed with other faults; clocks within the allowance"),
    (Profile::Fates, "fates", "as default, with forwarded writes whose fate is in doubt"),
    (Profile::Hiccups, "hiccups", "only hiccups, or only failovers, which must fail no caller"),
    (Profile::Calm, "calm", "no faults at all"),
    (Profile::Damage, "damage", "flipped bits and failed reads, which the members deal with by themselves"),
    (Profile::Five, "five", "as default, always five servers"),
    (Profile::Drift, "drift", "clocks beyond the allowance, where only fencing must hold"),
    (Profile::Storm, "storm", "servers that crash all the time"),
    (Profile::Network, "network", "links and messages at their worst"),
    (Profile::Disk, "disk", "disks at their worst"),
    (Profile::LostDisk, "lost-disk", "servers that lose their disks and come back empty, while others are down"),
    (Profile::Mishaps, "mishaps", "disks that keep half of their files, and second clusters of the same name"),
    (Profile::Lies, "lies", "a rolled-back disk or a misapplied entry, after which members must agree again"),
    (Profile::Members, "members", "members that come and go all the time"),
    (Profile::Sled, "sled", "real sled in real directories: processes crash, disks don't"),
    (Profile::Moments, "moments", "as default, with every kind of work and faults at rare moments"),
    (Profile::ZooKeeper, "zookeeper", "as default, with ZooKeeper clients and keys that expire"),
    (Profile::Fleet(Pattern::Shards), "shards", "processes that divide work into shares"),
    (Profile::Fleet(Pattern::Sagas), "sagas", "workers of a saga, whose calls to services arrive late"),
    (Profile::Fleet(Pattern::Streams), "streams", "writers and consumers of streams, with retention"),
    (Profile::Fleet(Pattern::Views), "views", "views of a prefix whose history is compacted"),
    (Profile::Fleet(Pattern::Breaker), "breaker", "registered instances, called through a circuit breaker"),
    (Profile::Fleet(Pattern::Rate), "rate", "callers that share a rate limit"),
    (Profile::Fleet(Pattern::Once), "once", "callers of runs that must succeed once"),
    (Profile::Redis, "redis", "as default, with Redis clients that lock, race, publish and subscribe"),
    (Profile::Sets, "sets", "as default, with sets of locks, ranked candidates and max_hold"),
];

impl Profile {
    /// Returns all profiles.
    pub fn all() -> impl Iterator<Item = Profile> {
        TABLE.iter().map(|(profile, ..)| *profile)
    }

    /// Returns a seed's profile for a run without `--profile`. Any forty consecutive seeds have
    /// each profile for its share, and one of the patterns.
    #[must_use]
    pub fn of_seed(seed: u64) -> Profile {
        let mut turns = Self::all().flat_map(|profile| std::iter::repeat_n(profile, profile.share()));
        let patterns = Vec::from_iter(Self::all().filter(|profile| matches!(profile, Profile::Fleet(_))));
        turns.nth(Self::turn(seed) as usize).unwrap_or(patterns[(seed / 40 % patterns.len() as u64) as usize])
    }

    /// A seed's place among the profiles' forty turns. The stride gives even a few consecutive
    /// seeds a mix of profiles.
    pub(super) fn turn(seed: u64) -> u64 {
        seed % 40 * 17 % 40
    }

    fn share(self) -> usize {
        match self {
            Profile::Default => 6,
            Profile::ZooKeeper => 5,
            Profile::Redis => 4,
            Profile::Calm | Profile::Moments => 3,
            Profile::Fates | Profile::Sets | Profile::Storm | Profile::Network => 2,
            Profile::Fleet(_) => 0,
            _ => 1,
        }
    }

    fn row(self) -> Option<&'static (Profile, &'static str, &'static str)> {
        TABLE.iter().find(|(profile, ..)| *profile == self)
    }

    /// Returns the profile's name, as `--profile` takes it.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.row().map_or("", |(_, name, _)| name)
    }

    /// A one-line description.
    #[must_use]
    pub fn about(self) -> &'static str {
        self.row().map_or("", |(.., about)| about)
    }

    /// The fixed number of servers, if the profile sets one.
    pub(super) fn servers(self) -> Option<u8> {
        (self == Profile::Five).then_some(5)
    }

    /// Returns true if logs are in real directories, where the simulation injects no disk faults.
    #[must_use]
    pub fn has_real_disks(self) -> bool {
        self == Profile::Sled
    }

    /// Returns the kinds of faults in this family that the profile draws more often than the
    /// family's other kinds.
    pub(super) fn favours(self, family: Family) -> &'static [&'static str] {
        match (self, family) {
            (Profile::LostDisk, Family::Process) => &["empty-disk", "empty-disk", "kill"],
            _ => &[],
        }
    }

    /// Returns true if the profile always enables this family, at a high intensity.
    pub(super) fn stresses(self, family: Family) -> bool {
        match self {
            Profile::Drift => family == Family::Clocks,
            Profile::Storm | Profile::Sled | Profile::LostDisk => family == Family::Process,
            Profile::Network => matches!(family, Family::Network | Family::Messages | Family::Connections),
            Profile::Disk => family == Family::Disk,
            Profile::Members => family == Family::Members,
            Profile::Mishaps => family == Family::Mishaps,
            _ => false,
        }
    }
}

impl FromStr for Profile {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = TABLE.iter().find(|(_, known, _)| *known == name);
        found.map(|(profile, ..)| *profile).ok_or_else(|| {
            let all: Vec<&str> = TABLE.iter().map(|(_, name, _)| *name).collect();
            format!("`{name}` is no profile; there are {}", all.join(", "))
        })
    }
}
