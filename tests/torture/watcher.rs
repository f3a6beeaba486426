//! Polls each server for its applied index and its leader, and checks whether a server has exited.

use std::{ops::Range, sync::Arc, time::Duration};

use ringfence_client::{Client, MemberStatus};
use ringfence_simulation::{
    history::{Applied, Time},
    schedule::Happening,
    testbed::Processes,
};

use crate::field::Field;

/// How often each server is asked.
const ASK_EVERY: Duration = Duration::from_millis(250);
/// The timeout for a server's answer.
const ANSWER_WITHIN: Duration = Duration::from_millis(1000);

/// Polls one server until the future is dropped. Run it on the watcher's machine.
pub async fn watch(field: Arc<Field>, id: u64) {
    let new = || Client::builder([field.endpoint(id)]).deadline(ANSWER_WITHIN).build().ok();
    let mut client = new();
    let mut answered_in = 0;
    let mut lives = Lives::default();
    loop {
        let (life, asked) = (field.servers.life(id), field.recorder.now());
        let status = match &client {
            Some(client) => ask(client, id).await,
            None => None,
        };
        if status.is_none() {
            // The client may have failed over to another server, and would stay there. So create a
            // new client.
            client = new();
        }
        if let Some(status) = status
            && field.servers.life(id) == life
            && field.servers.is_up(id)
        {
            heard(&field, id, lives.of_answer(life, asked..field.recorder.now(), status.uptime), &status);
            if life > 1 && answered_in < life {
                // The server may have caught up through a snapshot. That isn't visible from
                // outside, so assume that it did.
                field.happened(id, Happening::SnapshotReceived);
            }
            answered_in = life;
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// Numbers a server's lives. A life lasts from one start of the server to the next. One process may
/// have several lives: after a full disk, the server restarts within the same process, keeping the
/// entries that are known to be committed.
#[derive(Default)]
struct Lives {
    process: u32,
    asked: Time,
    number: u32,
}

impl Lives {
    /// Returns the number of the life in which the server gave an answer. `within` spans the time
    /// from the request to the answer, and `uptime` is the uptime that the server reported. The
    /// life counts as unchanged only if the uptime proves that the server started before the
    /// previous request.
    fn of_answer(&mut self, process: u32, within: Range<Time>, uptime: Duration) -> u32 {
        let began = within.end.saturating_sub(u64::try_from(uptime.as_nanos()).unwrap_or(u64::MAX));
        if process != self.process || began > self.asked {
            self.number += 1;
        }
        (self.process, self.asked) = (process, within.start);
        self.number
    }
}

async fn ask(client: &Client, id: u64) -> Option<MemberStatus> {
    let asked = tokio::time::timeout(ANSWER_WITHIN, client.cluster().status(true)).await;
    let status = asked.ok()?.ok()?;
    // The client may have failed over to another server, so find this server's status by its id.
    status.members.into_iter().find(|status| status.member.id == id)
}

fn heard(field: &Field, id: u64, life: u32, status: &MemberStatus) {
    let (index, hash, revision) = (status.applied_index, status.state_hash, status.revision);
    let at = field.recorder.now();
    // The entries that a server applied between two answers aren't visible from outside, so record
    // the jump as if the server had installed a snapshot.
    let applied = Applied { server: id, life, at, index, hash, revision, installed: true };
    let last = field.recorder.read(|history| history.applied.iter().rev().find(|last| last.server == id).copied());
    if index > 0 && last.is_none_or(|last| (last.life, last.index, last.hash) != (life, index, hash)) {
        field.recorder.applied(applied);
    }
    if status.leader == Some(id) {
        field.leads(id, status.term);
    }
}

/// Keeps checking whether a server has exited by itself.
pub async fn watch_exits(field: Arc<Field>) {
    loop {
        field.servers.check_exits().await;
        tokio::time::sleep(ASK_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_inside_one_process_starts_a_new_life() {
        const MS: u64 = 1_000_000;
        let mut lives = Lives::default();
        let mut life = |process, asked: u64, answered: u64, uptime| {
            lives.of_answer(process, asked * MS..answered * MS, Duration::from_millis(uptime))
        };
        assert_eq!(life(1, 11_000, 11_005, 9000), 1);
        assert_eq!(life(1, 11_255, 12_200, 9300), 1, "an answer that takes long is the same server's");
        assert_eq!(life(1, 12_450, 12_451, 200), 2, "it began after the last answer was asked for");
        assert_eq!(life(1, 12_701, 12_702, 451), 2);
        assert_eq!(life(2, 12_952, 12_953, 10), 3, "another process");
    }
}
