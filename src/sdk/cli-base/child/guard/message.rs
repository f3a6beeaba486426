//! The lines that the holder writes to the guard.

use std::time::Duration;

use nix::unistd::Pid;
use ringfence_machine::descendants::Identity;

/// The most orphans in a message. With them, a line stays below the 4096 bytes that a pipe takes
/// whole. After the holder's death, the guard finds any others only by their marks.
pub const ORPHANS_MAX: usize = 180;

/// Each message replaces the earlier ones about its command, so a new guard needs only the latest.
#[derive(Debug, PartialEq, Eq)]
pub enum Message<'a> {
    Watch {
        mark: &'a str,
        facts: Facts,
    },
    /// The holder has stopped the command itself.
    Forget {
        mark: &'a str,
    },
}

/// What the guard must know about a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// Unknown until the command has started.
    pub group: Option<Pid>,
    /// A command without a lease has none.
    pub deadline: Option<Duration>,
    /// See [`ringfence_machine::descendants::Descendants::orphans_since`].
    pub orphans_since: Option<u64>,
    /// The orphans outside the group. Once the holder has died, nothing else shows their origin.
    pub orphans: Vec<Identity>,
}

impl<'a> Message<'a> {
    pub fn line(&self) -> String {
        match self {
            Self::Watch { mark, facts } => {
                let group = word(facts.group);
                let deadline_us = word(facts.deadline.map(|deadline| deadline.as_micros()));
                let since = word(facts.orphans_since);
                let orphans: Vec<_> = facts.orphans.iter().map(|(id, started)| format!("{id}@{started}")).collect();
                format!("watch {mark} {group} {deadline_us} {since} {}\n", orphans.join(" "))
            }
            Self::Forget { mark } => format!("forget {mark}\n"),
        }
    }

    pub fn parse(line: &'a str) -> Option<Self> {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["watch", mark, group, deadline_us, since, ref orphans @ ..] => {
                let facts = Facts {
                    // To `kill`, the groups 0 and 1 mean the caller's own group and all processes.
                    group: group.parse().ok().filter(|group| *group > 1).map(Pid::from_raw),
                    deadline: deadline_us.parse().ok().map(Duration::from_micros),
                    orphans_since: since.parse().ok(),
                    orphans: orphans.iter().copied().filter_map(identity).collect(),
                };
                Some(Self::Watch { mark, facts })
            }
            ["forget", mark] => Some(Self::Forget { mark }),
            _ => None,
        }
    }
}

fn word(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

fn identity(word: &str) -> Option<Identity> {
    let (id, started) = word.split_once('@')?;
    id.parse().ok().zip(started.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guard_reads_what_the_holder_writes() {
        let facts = Facts {
            group: Some(Pid::from_raw(8)),
            deadline: Some(Duration::from_micros(9)),
            orphans_since: Some(10),
            orphans: vec![(11, 12), (13, 14)],
        };
        for message in [
            Message::Watch { mark: "7-0", facts },
            Message::Watch { mark: "7-0", facts: Facts::default() },
            Message::Forget { mark: "7-0" },
        ] {
            assert_eq!(Message::parse(&message.line()), Some(message));
        }
    }
}
