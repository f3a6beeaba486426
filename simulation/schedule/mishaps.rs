//! Draws the faults of the family [`Family::Mishaps`].

use super::{Family, Fault, Kept, Ms, Profile, Schedule, When, Whom, chance::Chance, fields::Part};

/// No mishap happens before this time, so that a new cluster has time to get its instance id.
const FIRST_MS: u64 = 3_000;

fn loses_disk(fault: &Fault) -> bool {
    matches!(fault, Fault::LostDisk { .. } | Fault::EmptyDisk { .. } | Fault::Rot { .. })
}

impl Schedule {
    /// Adds the mishaps that the guarantees cover: a disk that loses its log or its snapshots, a
    /// replaced disk that returns, and a second cluster.
    pub(super) fn mishaps(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "mishaps");
        let is_stressed = self.profile.stresses(Family::Mishaps);
        if self.profile.has_real_disks() || !(chance.percent(25) || is_stressed) {
            return;
        }
        if is_stressed {
            // Remove the other faults that destroy a disk, since three servers tolerate only one
            // lost disk at a time.
            faults.retain(|(_, fault)| !loses_disk(fault));
        }
        if self.is_small && (self.seed + self.seed / 40).is_multiple_of(2) {
            // A second cluster needs seconds to form, so it must come first. Seeds take turns,
            // because a run of 200 has only five of this profile.
            faults.push((When::At(FIRST_MS / 2), Fault::Twin { whom: Whom::Follower(1), ms: Ms(2_000) }));
        }
        let gap_ms = if is_stressed { 3_000 } else { chance.log_uniform(4_000, 40_000) };
        let mut at = FIRST_MS;
        loop {
            at += chance.log_uniform(gap_ms / 2, gap_ms * 2);
            if at >= u64::from(self.seconds) * 1000 {
                return;
            }
            let (whom, down_ms) = (self.any_server(&mut chance), Ms(chance.log_uniform(50, 3_000)));
            let fault = match chance.between(0, 3) {
                0 => Fault::OnlySnapshots { whom, down_ms },
                1 => Fault::OnlyLog { whom, down_ms },
                2 => Fault::FormerDisk { whom, down_ms, ms: Ms(chance.log_uniform(1_000, 4_000)) },
                _ => Fault::Twin { whom, ms: Ms(chance.log_uniform(1_000, 8_000)) },
            };
            faults.push((When::At(at), fault));
        }
    }

    /// In the `lies` profile, adds one fault that the guarantees don't cover. Removes the faults
    /// that take a disk or a voter away, so that a majority with the correct state remains.
    pub(super) fn lie(&self, faults: &mut Vec<(When, Fault)>) {
        if self.profile != Profile::Lies {
            return;
        }
        faults.retain(|(_, fault)| {
            !loses_disk(fault) && !matches!(fault.family(), Family::Members | Family::Moments | Family::Mishaps)
        });
        let mut chance = Chance::new(self.seed, "lie");
        let at = chance.between(FIRST_MS, (u64::from(self.seconds) * 500).max(FIRST_MS));
        if chance.percent(40) {
            return faults.push((When::At(at), Fault::Misapplied { whom: self.any_server(&mut chance) }));
        }
        let back_ms = chance.log_uniform(200, 4_000);
        faults.push((When::At(at), Fault::RolledBack { whom: Whom::Follower(1), back_ms: Ms(back_ms) }));
        if chance.percent(25) {
            return;
        }
        // Fork the history. Kill some followers, so that they miss the writes that the rollback
        // will erase. Then cut those followers and the rolled-back server off from the leader.
        // Together they form a majority that lacks those writes.
        for place in 2..=self.servers / 2 + 1 {
            let kill = Fault::Kill { whom: Whom::Follower(place), kept: Kept::All, down_ms: Ms(back_ms) };
            faults.push((When::At(at), kill));
        }
        let side = (self.servers / 2 + 2..self.servers).map(Whom::Follower).chain([Whom::Leader]).collect();
        let ms = Ms(chance.log_uniform(3_000, 8_000));
        faults.push((When::At(at + back_ms - 1), Fault::Split { side, clients: Vec::new(), ms }));
    }

    /// In the `damage` profile, damages the files of one, most or all servers, and fails their
    /// reads. Removes the other faults that take a disk or a voter away.
    pub(super) fn damage(&self, faults: &mut Vec<(When, Fault)>) {
        if self.profile != Profile::Damage {
            return;
        }
        faults.retain(|(_, fault)| !loses_disk(fault) && !matches!(fault.family(), Family::Members | Family::Mishaps));
        let mut chance = Chance::new(self.seed, "damage");
        let mut at = FIRST_MS / 2;
        while at < self.millis() {
            let (whom, down_ms) = (self.any_server(&mut chance), Ms(chance.log_uniform(50, 1_500)));
            let mut add = |fault| faults.push((When::At(at), fault));
            match chance.between(0, 9) {
                0..4 => add(Fault::DamagedStart { whom, crash_step: chance.within(0..=8) % 7, down_ms }),
                4..7 => {
                    let part = chance.pick(&[Part::Record, Part::Record, Part::Snapshot, Part::MemberFile]);
                    add(Fault::Decay { whom, part: part.unwrap_or(Part::Record) });
                }
                7 => add(Fault::DamagedMajority {
                    whom,
                    more: 2 * u32::from(chance.percent(30)),
                    ms: Ms(chance.log_uniform(1_000, 5_000)),
                }),
                _ => {
                    for id in 1..=chance.between(1, self.servers.into()) {
                        add(Fault::FailedRead { whom: Whom::Server(id), reads: chance.within(0..12), down_ms });
                    }
                }
            }
            at += chance.log_uniform(1_000, 5_000);
        }
    }

    /// In some seeds, damages a running server's log, often on a disk that is short of space, and
    /// changes the leader before that server has written its files anew.
    pub(super) fn damage_beside_election(&self, faults: &mut Vec<(When, Fault)>) {
        let mut chance = Chance::new(self.seed, "damage beside an election");
        let percent = match self.profile {
            Profile::Damage => 70,
            Profile::Default | Profile::Disk | Profile::Five | Profile::Storm => 25,
            _ => 0,
        };
        if !chance.percent(percent) || self.millis() < 2 * FIRST_MS {
            return;
        }
        if self.profile != Profile::Damage {
            // These faults expect a server that doesn't repair itself.
            faults.retain(|(_, fault)| !loses_disk(fault) && fault.family() != Family::Mishaps);
        }
        let at = chance.between(FIRST_MS / 2, self.millis() - FIRST_MS);
        let whom = if chance.percent(75) { Whom::Follower(1) } else { Whom::Leader };
        // Only the next check finds a flipped bit, but the next write finds a deleted log.
        let (damage, found_ms) = match chance.percent(60) {
            true => (Fault::Decay { whom, part: Part::Record }, chance.between(500, 2_000)),
            false => (Fault::DeletedLog { whom }, chance.log_uniform(1, 500)),
        };
        faults.push((When::At(at), damage));
        if chance.percent(70) {
            let free_mib = if chance.percent(75) { 0 } else { 32 };
            faults.push((When::At(at), Fault::LowSpace { whom, free_mib, ms: Ms(chance.between(2_500, 5_000)) }));
        }
        let down_ms = Ms(chance.log_uniform(500, 3_000));
        let election = match chance.between(0, 2) {
            0 => Fault::Kill { whom: Whom::Leader, kept: chance.kept(), down_ms },
            1 => Fault::Pause { whom: Whom::Leader, ms: down_ms },
            _ => Fault::Transfer { to: Whom::Follower(2) },
        };
        faults.push((When::At(at + found_ms), election));
    }

    /// Returns true if the servers must check their files, and repair them by themselves.
    #[must_use]
    pub fn has_damage(&self) -> bool {
        let needs_it =
            |fault: &Fault| matches!(fault, Fault::Decay { .. } | Fault::DeletedLog { .. } | Fault::LowSpace { .. });
        self.profile == Profile::Damage || self.faults.iter().any(|timed| needs_it(&timed.fault))
    }

    fn any_server(&self, chance: &mut Chance) -> Whom {
        if chance.percent(40) { Whom::Leader } else { Whom::Server(chance.between(1, self.servers.into())) }
    }
}
