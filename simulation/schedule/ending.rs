//! The end of a schedule: the majority that is repaired first, and the other servers' lasting
//! faults. These depend on the cluster's state, so a run draws them unless its schedule has them.
//!
//! ```text
//! lasting repaired servers=1,2,3
//! lasting kill whom=4
//! lasting links cut=5>1,1>5 mtu=5>2
//! lasting slow-snapshot
//! ```
//!
//! With `lasting none`, all servers are repaired at once.

use super::{
    faults::Parts,
    fields::{Field, number},
    sentences::list,
};
use crate::history::Server;

/// The faults that follow the timed ones. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ending {
    /// The majority that must serve beside the faults. If it is empty, or no majority of the voters
    /// at that time, all servers are repaired and no fault strikes.
    pub core: Vec<Server>,
    pub faults: Vec<Lasting>,
    /// True if a member of a bare majority needs a slow snapshot afterwards.
    pub has_slow_snapshot: bool,
}

/// A fault that doesn't end by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lasting {
    Kill(Server),
    Pause(Server),
    /// The links in `cut` carry nothing, and those in `mtu` drop entries and snapshots.
    Links {
        cut: Vec<(Server, Server)>,
        mtu: Vec<(Server, Server)>,
    },
}

impl Lasting {
    /// Returns the name under which the reports count the fault.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Kill(_) => "lasting-kill",
            Self::Pause(_) => "lasting-pause",
            Self::Links { mtu, .. } if mtu.is_empty() => "lasting-cuts",
            Self::Links { cut, .. } if cut.is_empty() => "lasting-mtu",
            Self::Links { .. } => "lasting-mix",
        }
    }

    /// Describes a [kind](Self::kind) in one sentence.
    #[must_use]
    pub fn about(kind: &str) -> Option<&'static str> {
        Some(match kind {
            "lasting-kill" => "A server loses power, and stays down",
            "lasting-pause" => "A server stays paused",
            "lasting-cuts" => "Some of a server's links stay cut",
            "lasting-mtu" => "Some of a server's links keep dropping large messages",
            "lasting-mix" => "Some of a server's links stay cut, and the others drop large messages",
            _ => return None,
        })
    }

    /// Describes the fault in one sentence, without a full stop.
    #[must_use]
    pub fn sentence(&self) -> String {
        let arrows = |links: &[(Server, Server)]| list(links.iter().map(|(from, to)| format!("{from}→{to}")));
        match self {
            Self::Kill(id) => format!("Server {id} loses power, and stays down"),
            Self::Pause(id) => format!("Server {id} stays paused"),
            Self::Links { cut, mtu } if mtu.is_empty() => format!("From now on, no message passes {}", arrows(cut)),
            Self::Links { cut, mtu } if cut.is_empty() => {
                format!("From now on, no large message passes {}", arrows(mtu))
            }
            Self::Links { cut, mtu } => {
                format!("From now on, no message passes {}, and no large one {}", arrows(cut), arrows(mtu))
            }
        }
    }

    fn line(&self) -> String {
        match self {
            Self::Kill(id) => format!("kill whom={id}"),
            Self::Pause(id) => format!("pause whom={id}"),
            Self::Links { cut, mtu } => format!("links cut={} mtu={}", cut.show(), mtu.show()),
        }
    }

    fn harms(&self, core: &[Server]) -> bool {
        match self {
            Self::Kill(id) | Self::Pause(id) => core.contains(id),
            Self::Links { cut, mtu } => {
                cut.iter().chain(mtu).any(|(from, to)| core.contains(from) && core.contains(to))
            }
        }
    }

    fn smaller(&self) -> Vec<Self> {
        let Self::Links { cut, mtu } = self else { return Vec::new() };
        let fewer_cuts = without_one(cut).map(|cut| Self::Links { cut, mtu: mtu.clone() });
        fewer_cuts.chain(without_one(mtu).map(|mtu| Self::Links { cut: cut.clone(), mtu })).collect()
    }
}

impl Ending {
    /// Returns the lines of a schedule file without their first word, each with its sentence.
    pub(super) fn lines(&self) -> Vec<(String, String)> {
        if self.core.is_empty() {
            return vec![("none".to_owned(), "At the end, all servers are repaired at once".to_owned())];
        }
        let repaired =
            format!("At the end, servers {} are repaired, and the others keep their faults", list(&self.core));
        let mut lines = vec![(format!("repaired servers={}", self.core.show()), repaired)];
        lines.extend(self.faults.iter().map(|fault| (fault.line(), fault.sentence())));
        if self.has_slow_snapshot {
            let sentence = "Then a member of a bare majority needs a slow snapshot";
            lines.push(("slow-snapshot".to_owned(), sentence.to_owned()));
        }
        lines
    }

    /// Adds one of those lines.
    pub(super) fn read(&mut self, line: &str) -> Result<(), String> {
        let (kind, mut parts) = Parts::split(line)?;
        match kind {
            "none" => *self = Self::default(),
            "repaired" => self.core = parts.take("servers")?,
            "kill" => self.faults.push(Lasting::Kill(parts.take("whom")?)),
            "pause" => self.faults.push(Lasting::Pause(parts.take("whom")?)),
            "links" => self.faults.push(Lasting::Links { cut: parts.take("cut")?, mtu: parts.take("mtu")? }),
            "slow-snapshot" => self.has_slow_snapshot = true,
            _ => return Err(format!("`{kind}` is no lasting fault")),
        }
        if kind != "none" && self.core.is_empty() {
            return Err("`lasting repaired servers=…` must first name a majority".to_owned());
        }
        if self.faults.iter().any(|fault| fault.harms(&self.core)) {
            return Err("a lasting fault must spare the repaired servers".to_owned());
        }
        parts.finish(kind)
    }

    /// Returns the endings to try while shrinking, the mildest first.
    pub(super) fn smaller(&self) -> Vec<Self> {
        let mut all = vec![Self::default(), Self { has_slow_snapshot: false, ..self.clone() }];
        all.extend(without_one(&self.faults).map(|faults| Self { faults, ..self.clone() }));
        for (place, fault) in self.faults.iter().enumerate() {
            for smaller in fault.smaller() {
                let mut ending = self.clone();
                ending.faults[place] = smaller;
                all.push(ending);
            }
        }
        all
    }
}

fn without_one<T: Clone>(items: &[T]) -> impl Iterator<Item = Vec<T>> {
    (0..items.len()).map(|place| [&items[..place], &items[place + 1..]].concat())
}

/// One direction of a link.
impl Field for (Server, Server) {
    fn show(&self) -> String {
        format!("{}>{}", self.0, self.1)
    }

    fn read(word: &str) -> Result<Self, String> {
        let (from, to) = word.split_once('>').ok_or_else(|| format!("`{word}` is no link: FROM>TO"))?;
        Ok((number(from)?, number(to)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{Schedule, shrink::Shrink};

    const LINES: &str = "lasting repaired servers=1,2,3\nlasting kill whom=4\nlasting pause whom=5\n\
                         lasting links cut=5>1,1>5 mtu=5>2\nlasting slow-snapshot\n";

    #[test]
    fn an_ending_is_printed_as_it_is_read() {
        for lines in [LINES, "lasting none\n"] {
            let schedule: Schedule = format!("1 at 5 add\n{lines}").parse().unwrap();
            assert!(schedule.to_string().ends_with(lines), "{schedule}");
            assert_eq!(format!("{schedule:#}").parse(), Ok(schedule));
        }
        assert_eq!("seed 1".parse::<Schedule>().unwrap().ending, None);
    }

    #[test]
    fn an_ending_that_leaves_no_majority_is_refused() {
        let why = |text: &str| text.parse::<Schedule>().unwrap_err();
        assert!(why("lasting kill whom=1").contains("must first name a majority"));
        assert!(why("lasting repaired servers=1,2\nlasting links cut=1>2 mtu=none").contains("must spare"));
    }

    #[test]
    fn shrinking_keeps_only_the_link_that_matters() {
        let matters = |fault: &Lasting| matches!(fault, Lasting::Links { cut, .. } if cut.contains(&(1, 5)));
        let mut fails = |schedule: &Schedule| schedule.ending.iter().flat_map(|ending| &ending.faults).any(matters);
        let (smallest, _) = Shrink::run(LINES.parse().unwrap(), 1000, &mut fails, &mut |_, _| {});
        assert!(smallest.to_string().ends_with("servers=1,2,3\nlasting links cut=1>5 mtu=none\n"), "{smallest}");
    }
}
