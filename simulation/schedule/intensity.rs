//! Draws a single fault of a family: its kind, its victims and its duration.

use super::{Fault, Ms, Whom, chance::Chance};

/// The intensity of one family's faults.
pub(super) struct Intensity {
    pub chance: Chance,
    pub servers: u8,
    pub clients: u8,
    /// The typical duration of a fault.
    pub hold_ms: u64,
    /// The number of messages affected, per thousand.
    pub permille: u64,
    /// The enabled kinds.
    pub kinds: Vec<&'static str>,
}

impl Intensity {
    /// Draws a fault's duration.
    fn hold(&mut self) -> Ms {
        Ms(self.chance.log_uniform((self.hold_ms / 8).max(20), self.hold_ms * 2))
    }

    /// Draws a time much shorter than a fault's duration.
    fn short(&mut self) -> Ms {
        Ms(self.chance.log_uniform(5, (self.hold_ms / 4).clamp(10, 1000)))
    }

    fn whom(&mut self) -> Whom {
        match self.chance.within(0..10) {
            0..4 => Whom::Leader,
            4..6 => Whom::Follower(self.chance.within(1..self.servers.max(2))),
            _ => Whom::Server(self.chance.within(1..=u64::from(self.servers))),
        }
    }

    fn client(&mut self) -> u32 {
        self.chance.within(1..=u32::from(self.clients))
    }

    fn clients(&mut self) -> Vec<u32> {
        self.chance.clients(self.clients)
    }

    fn ids(&mut self) -> Vec<u64> {
        self.chance.shuffled((1..=u64::from(self.servers)).collect())
    }

    fn per_thousand(&mut self) -> u32 {
        let permille = self.chance.log_uniform((self.permille / 4).max(1), self.permille * 2);
        u32::try_from(permille).unwrap_or(1000).min(1000)
    }

    /// Draws a fault of an enabled kind.
    pub(super) fn fault(&mut self) -> Option<Fault> {
        let kind = self.chance.pick(&self.kinds)?;
        let fault = self.network(kind).or_else(|| self.messages(kind)).or_else(|| self.connections(kind));
        fault.or_else(|| self.process(kind)).or_else(|| self.rest(kind))
    }

    fn network(&mut self, kind: &str) -> Option<Fault> {
        Some(match kind {
            "alone" => Fault::Alone { whom: self.whom(), clients: self.clients(), ms: self.hold() },
            "deaf" => Fault::Deaf { whom: self.whom(), ms: self.hold() },
            "mute" => Fault::Mute { whom: self.whom(), ms: self.hold() },
            "split" => {
                let mut side: Vec<Whom> = self.ids().into_iter().map(Whom::Server).collect();
                side.truncate(self.chance.within(1..usize::from(self.servers).max(2)));
                if self.chance.percent(50) {
                    side[0] = Whom::Leader;
                }
                Fault::Split { side, clients: self.clients(), ms: self.hold() }
            }
            "bridge" => Fault::Bridge { middle: self.whom(), ms: self.hold() },
            "flap" => Fault::Flap { whom: self.whom(), up_ms: self.short(), down_ms: self.short(), ms: self.hold() },
            "slow" => Fault::Slow { whom: self.whom(), by_ms: self.short(), ms: self.hold() },
            "swizzle" => {
                let mut cut = self.ids();
                cut.truncate(self.chance.within(1..=usize::from(self.servers)));
                let mend = self.chance.shuffled(cut.clone());
                Fault::Swizzle { cut, mend, step_ms: self.short(), ms: self.short() }
            }
            "stranded" => Fault::Stranded { client: self.client(), ms: self.hold() },
            _ => return None,
        })
    }

    fn messages(&mut self, kind: &str) -> Option<Fault> {
        let of = self.chance.of();
        let (permille, by_ms, ms) = (self.per_thousand(), self.short(), self.hold());
        Some(match kind {
            "late" => Fault::Late { of, permille, by_ms, ms },
            "shuffled" => Fault::Shuffled { of, by_ms: Ms(by_ms.0.min(100)), ms },
            "twice" => Fault::Twice { of, permille, by_ms, ms },
            "lost" => Fault::Lost { of, permille, ms },
            "unanswered" => Fault::Unanswered { of, permille, ms },
            "severed" => Fault::Severed { of, permille, ms },
            "strayed" => Fault::Strayed { of, permille, by_ms, ms },
            "hanging" => Fault::Hanging { of, permille, ms },
            _ => return None,
        })
    }

    fn connections(&mut self, kind: &str) -> Option<Fault> {
        let (whom, permille, ms) = (self.whom(), self.per_thousand(), self.hold());
        Some(match kind {
            "broken" => Fault::Broken { whom, permille, ms },
            "torn" => Fault::Torn { whom, permille, ms },
            "stalled" => Fault::Stalled { whom, permille, by_ms: self.hold(), ms },
            _ => return None,
        })
    }

    fn process(&mut self, kind: &str) -> Option<Fault> {
        let kept = self.chance.kept();
        Some(match kind {
            "kill" => Fault::Kill { whom: self.whom(), kept, down_ms: self.hold() },
            "stop" => Fault::Stop { whom: self.whom(), down_ms: self.hold() },
            "pause" => Fault::Pause { whom: self.whom(), ms: self.hold() },
            "frozen" => Fault::Frozen { client: self.client(), ms: self.hold() },
            "off" => Fault::Off { client: self.client(), down_ms: self.hold() },
            "storm" => {
                let times = self.chance.within(2..8);
                Fault::Storm { whom: self.whom(), times, kept, up_ms: self.short(), down_ms: self.short() }
            }
            "blackout" => Fault::Blackout { kept, down_ms: self.hold() },
            "rolling" => Fault::Rolling { down_ms: self.short(), gap_ms: self.hold() },
            "lost-disk" => Fault::LostDisk { whom: self.whom(), down_ms: self.hold() },
            "empty-disk" => Fault::EmptyDisk { whom: self.whom(), down_ms: self.hold() },
            _ => return None,
        })
    }

    fn rest(&mut self, kind: &str) -> Option<Fault> {
        Some(match kind {
            "slow-sync" => Fault::SlowSync { whom: self.whom(), by_ms: self.short(), ms: self.hold() },
            "slow-apply" => Fault::SlowApply { whom: self.whom(), by_ms: self.short(), ms: self.hold() },
            "failing-sync" => Fault::FailingSync { whom: self.whom(), ms: self.hold() },
            "full-disk" => Fault::FullDisk { whom: self.whom(), ms: self.hold() },
            "rot" => {
                let back = self.chance.log_uniform(1, 200) - 1;
                Fault::Rot { whom: self.whom(), back, down_ms: self.hold(), ms: self.hold() }
            }
            "grow" => Fault::Grow { learns_ms: self.hold() },
            "add" => Fault::Add {},
            "promote" => Fault::Promote {},
            "remove" => Fault::Remove { whom: self.whom() },
            "replace" => Fault::Replace { whom: self.whom() },
            "transfer" => Fault::Transfer { to: Whom::Follower(self.chance.within(1..self.servers.max(2))) },
            _ => return None,
        })
    }
}
