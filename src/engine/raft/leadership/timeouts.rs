//! Every duration by which a member judges itself and its peers.

use std::time::Duration;

/// The timeouts of the policy and of the survey.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// The longest election timeout. A leader, or a leader's majority, that is silent for this long
    /// counts as gone.
    pub election: Duration,
    /// The shortest election timeout. A follower misses a leader that is silent for this long.
    pub missed: Duration,
    /// The longest pause between two of a follower's steps.
    pub look: Duration,
    /// The pause between two probes of a leader's port.
    pub probe: Duration,
    /// The delay between two voters' turns after a leader's death. An election on a fast network
    /// takes less time.
    pub stagger: Duration,
    /// The longest pause between two steps, and the pause between status requests while in doubt.
    pub tick: Duration,
    /// The pause between status requests to the leader, or to the voters while none leads.
    pub ask_closely: Duration,
    /// The pause between status requests to any other member.
    pub ask_calmly: Duration,
    /// A status request is overdue after this long, and another is sent. A late answer counts.
    pub overdue: Duration,
    /// A status request fails after this long.
    pub answer: Duration,
    /// The pause between two measurements of a link, and the longest timeout of a ping.
    pub measure: Duration,
    /// A follower is cut off once it has seemed so for this long. Less isn't enough, because the
    /// other voters may not have noticed the leader's silence yet. Patient requests wait as long
    /// on a leader that has lost its majority, and for a stalled disk.
    pub cut_off: Duration,
    /// Requests wait this long for an election.
    pub electing: Duration,
    /// Requests wait this long for a leader after this member starts. The others may start later.
    pub start: Duration,
    /// A member that applies no waiting entry for this long raises an alarm. Requests time out
    /// then.
    pub standstill: Duration,
    /// A voter may make no progress for this long, plus the time for its bytes in flight. That is
    /// time for a stream to time out and for another to open.
    pub stuck: Duration,
    /// A leader that gives way stays silent for this long. A voter that has seen the leader's
    /// longer log waits up to four election timeouts before it stands.
    pub silent: Duration,
    /// A voter that can serve more members than the leader takes over after this long.
    pub better_linked: Duration,
    /// Replaces that wait if large messages don't reach the leader, which two pings have shown.
    pub drops_large: Duration,
    /// A healthy voter with a higher priority takes over after this long.
    pub preferred: Duration,
    /// Each hand-over doubles the last three times for that voter, until this long has passed.
    pub forgiven: Duration,
}

impl Timeouts {
    /// Derives the timeouts from the shortest and the longest election timeout.
    pub fn new(missed: Duration, election: Duration) -> Self {
        let overdue = election.clamp(Duration::from_millis(500), Duration::from_secs(1));
        Self {
            election,
            missed,
            look: missed / 6,
            probe: Duration::from_millis(25),
            stagger: Duration::from_millis(50),
            tick: (election / 4).min(Duration::from_millis(125)),
            ask_closely: Duration::from_millis(375),
            ask_calmly: Duration::from_secs(1),
            overdue,
            answer: Duration::from_secs(1),
            measure: Duration::from_secs(3),
            cut_off: overdue * 2,
            electing: election * 10,
            start: Duration::from_secs(5),
            standstill: Duration::from_secs(5),
            stuck: election * 6,
            silent: election * 8,
            better_linked: Duration::from_millis(2500),
            drops_large: Duration::from_secs(1),
            preferred: Duration::from_secs(10),
            forgiven: Duration::from_secs(2 * 3600),
        }
    }

    /// The timeout of a large ping, which may need a new connection and a resent packet.
    pub fn large_ping(&self, round_trip: Duration) -> Duration {
        (self.answer + round_trip * 8).min(self.measure)
    }
}
