//! Draws a full state beside the other faults. A full state refuses a part of an entry's requests,
//! which the code for retries, snapshots and changes of leader must all allow for.

use super::{Fault, Ms, Profile, Schedule, When, chance::Chance};

impl Schedule {
    /// Returns true if the state may become full. The result doesn't depend on the faults, so a
    /// shrunk schedule has the same workers.
    #[must_use]
    pub fn may_fill_state(&self) -> bool {
        self.has_moments() || self.profile == Profile::Fates || self.fills_state_at_random()
    }

    fn fills_state_at_random(&self) -> bool {
        use Profile::{Default, Disk, Five, LostDisk, Members, Network, Sled, Storm};
        matches!(self.profile, Default | Disk | Five | LostDisk | Members | Network | Sled | Storm)
            && Chance::new(self.seed, "has full state").percent(20)
    }

    /// In some seeds, fills the state for a quarter to a half of the time with faults.
    pub(super) fn full_state(&self, faults: &mut Vec<(When, Fault)>) {
        if self.fills_state_at_random() {
            let mut chance = Chance::new(self.seed, "full state");
            let mut part = || chance.between(self.millis() / 4, self.millis() / 2);
            let (at, ms) = (When::At(part()), Ms(part()));
            faults.push((at, Fault::FullState { room: chance.log_uniform(1, 4_000) as u32, ms }));
        }
    }
}
