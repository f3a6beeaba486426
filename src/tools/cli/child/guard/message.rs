//! The lines that the holder writes to the guard.

use std::time::Duration;

use nix::unistd::Pid;

/// Each message replaces the earlier ones about its command, so a new guard needs only the latest.
#[derive(Debug, PartialEq, Eq)]
pub enum Message<'a> {
    /// The group is unknown until the command has started. A command without a lease has no
    /// deadline.
    Watch { mark: &'a str, group: Option<Pid>, deadline: Option<Duration> },
    /// The holder has stopped the command itself.
    Forget { mark: &'a str },
}

impl<'a> Message<'a> {
    pub fn line(&self) -> String {
        match self {
            Self::Watch { mark, group, deadline } => {
                let group = group.map_or("-".to_owned(), |group| group.to_string());
                let deadline_us = deadline.map_or("-".to_owned(), |deadline| deadline.as_micros().to_string());
                format!("watch {mark} {group} {deadline_us}\n")
            }
            Self::Forget { mark } => format!("forget {mark}\n"),
        }
    }

    pub fn parse(line: &'a str) -> Option<Self> {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["watch", mark, group, deadline_us] => Some(Self::Watch {
                mark,
                // To `kill`, the groups 0 and 1 mean the caller's own group and all processes.
                group: group.parse().ok().filter(|group| *group > 1).map(Pid::from_raw),
                deadline: deadline_us.parse().ok().map(Duration::from_micros),
            }),
            ["forget", mark] => Some(Self::Forget { mark }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guard_reads_what_the_holder_writes() {
        for message in [
            Message::Watch { mark: "7-0", group: Some(Pid::from_raw(8)), deadline: Some(Duration::from_micros(9)) },
            Message::Watch { mark: "7-0", group: None, deadline: None },
            Message::Forget { mark: "7-0" },
        ] {
            assert_eq!(Message::parse(&message.line()), Some(message));
        }
    }
}
