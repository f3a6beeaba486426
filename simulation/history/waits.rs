//! Callers that wait for a notification, and attempts that got no answer.

use super::{ClientId, Recorder, Server, Time};

/// The subject of a wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// The grant of this session's claim.
    Grant { lock: String, session: u64 },
    /// Each change of an election's leader or its value. `observer` is as in [`super::Observed`].
    Leader { election: String, observer: u64 },
}

/// The time for which a caller waited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The caller's machine.
    pub client: ClientId,
    /// The only server that the caller asked. `None` if it moves between servers.
    pub server: Option<Server>,
    /// The start of the call.
    pub from: Time,
    /// When the caller got its last answer, or gave up.
    pub until: Time,
    /// The subject of the wait.
    pub awaited: Awaited,
}

/// An attempt of a numbered put that ended without an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostAnswer {
    /// When the client gave the attempt up.
    pub at: Time,
    /// The session that numbered the put.
    pub session: u64,
}

/// A wait that is recorded when it is dropped.
#[derive(Debug)]
pub struct OpenWait {
    recorder: Recorder,
    wait: Wait,
}

impl Drop for OpenWait {
    fn drop(&mut self) {
        let wait = Wait { until: self.recorder.now(), ..self.wait.clone() };
        self.recorder.add(|history| history.waits.push(wait));
    }
}

impl Recorder {
    /// Begins a wait.
    #[must_use]
    pub fn wait(&self, client: ClientId, server: Option<Server>, awaited: Awaited) -> OpenWait {
        let now = self.now();
        OpenWait { recorder: self.clone(), wait: Wait { client, server, from: now, until: now, awaited } }
    }

    /// Records that an attempt of a numbered put ended without an answer.
    pub fn lost_answer(&self, session: u64) {
        let at = self.now();
        self.add(|history| history.lost_answers.push(LostAnswer { at, session }));
    }

    /// Records whether clients' messages or connections suffer faults from now on.
    pub fn client_trouble(&self, has_trouble: bool) {
        let at = self.now();
        self.add(|history| history.client_trouble.push((at, has_trouble)));
    }
}
