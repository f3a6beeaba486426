//! Decides when this follower stands for election.
//!
//! - If the leader's port is closed, its process is gone, and the follower needn't wait.
//! - If the leader has been silent for the shortest timeout, the follower *misses* it. It then
//!   grants pre-votes, and asks for them once.
//!
//! Either way the voters stand one after the other, by [rank](super::ranking), so that votes don't
//! split. Silence counts only while this process runs, so no election follows if all members were
//! paused.

use std::time::Duration;

use super::{
    ranking::{Rank, rank},
    step::{Cause, Decisions, Step, Trust},
};
use crate::types::LeaderId;

/// An event that bears on an election.
#[derive(Clone, Copy, Debug)]
pub enum Sign {
    /// This leader's machine refuses connections to the peer port.
    PortClosed(LeaderId),
    /// A candidate with a shorter log has asked for a pre-vote. It can't have this member's vote,
    /// so this member doesn't wait for its own turn.
    WeakerCandidate,
}

#[derive(Default)]
pub(super) struct Standing {
    followed: Option<Followed>,
}

struct Followed {
    leader: LeaderId,
    /// The leader's silence, without this process's pauses.
    silence: Duration,
    /// A second round of pre-votes in one silence would discard the answers to the first.
    has_stood: bool,
    /// For how long the leader's port has been closed.
    dead: Option<Duration>,
}

impl Standing {
    pub(super) fn step(&mut self, step: &Step<'_>, sign: Option<Sign>, decisions: &mut Decisions) {
        let Step { own, timeouts, .. } = *step;
        self.followed.take_if(|followed| Some(followed.leader) != own.follows);
        let Some(leader) = own.follows else { return };
        let ran = if self.followed.is_some() { step.ran_between_looks() } else { Duration::ZERO };
        let new = Followed { leader, silence: Duration::ZERO, has_stood: false, dead: None };
        let followed = self.followed.get_or_insert(new);
        followed.count(step, ran, sign);

        let is_missed = followed.silence >= timeouts.missed;
        decisions.trust = if is_missed { Trust::Misses(leader) } else { Trust::Hears };
        let (cause, left) = followed.next_candidacy(step, sign).unzip();
        decisions.stands = cause.filter(|_| left == Some(Duration::ZERO)).map(|cause| (leader, cause));
        match decisions.stands {
            Some((_, Cause::Dead)) => followed.dead = None,
            Some((_, Cause::Silent(_))) => followed.has_stood = true,
            None => {}
        }
        // A candidate may be waiting for this member to miss the leader too.
        let waits = [left, timeouts.missed.checked_sub(followed.silence), Some(timeouts.look)];
        decisions.next = waits.into_iter().flatten().filter(|wait| !wait.is_zero()).min();
    }
}

impl Followed {
    fn count(&mut self, step: &Step<'_>, ran: Duration, sign: Option<Sign>) {
        self.silence = (self.silence + ran).min(step.own.last_heard.unwrap_or(Duration::MAX));
        let is_heard = self.silence < step.timeouts.missed;
        #[cfg(madsim)]
        ringfence_probes::plant!(StandsOncePerTerm => let is_heard = false);
        self.has_stood &= !is_heard;
        let is_closed = matches!(sign, Some(Sign::PortClosed(leader)) if leader == self.leader);
        self.dead = self.dead.map(|dead| dead + ran).or(is_closed.then_some(Duration::ZERO));
        self.dead.take_if(|_| !step.own.disk.may_stand());
    }

    /// Returns why this member will stand next, and how long it still waits.
    fn next_candidacy(&self, step: &Step<'_>, sign: Option<Sign>) -> Option<(Cause, Duration)> {
        let Step { own, timeouts, .. } = *step;
        let may_ask = self.silence >= timeouts.missed && own.may_elect && !self.has_stood;
        // Most steps end here, and need no ranking.
        if !may_ask && self.dead.is_none() {
            return None;
        }
        let voters = step.voters().filter(|id| *id != self.leader.node_id).collect();
        let Rank { ahead, among } = rank(own.id, own.priority, &voters, step.table)?;
        // The voters' turns divide the time between the two timeouts.
        let turn = match sign {
            Some(Sign::WeakerCandidate) => Duration::ZERO,
            _ => timeouts.missed + (timeouts.election - timeouts.missed) * ahead / among,
        };
        let dead = self.dead.map(|dead| (Cause::Dead, (timeouts.stagger * ahead).saturating_sub(dead)));
        let silent = may_ask.then(|| (Cause::Silent(self.silence), turn.saturating_sub(self.silence)));
        dead.into_iter().chain(silent).min_by_key(|(_, left)| *left)
    }
}
