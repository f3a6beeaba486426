//! Records how long callers waited for notifications, and the faults that can excuse a long wait.

use super::{Awaited, ClientId, LostAnswer, Recorder, Server, Wait};

/// A wait in progress. Dropping this handle ends the wait and records it.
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
}
