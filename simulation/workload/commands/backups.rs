//! Backups, taken while everybody works, of which a state is made again: it has all that was acknowledged before, as any read has.

use std::time::Duration;

use bytes::Bytes;
use ringfence_client::{Client, Error};
use ringfence_core::{
    SessionKind, Span, State,
    query::{Range, Select},
    snapshot::Record,
};

use crate::{
    history::{Action, Answer, Ended, Liveness, Seen},
    workload::worker::Worker,
};

/// Revisions that a new cluster leaves out after a restore.
const JUMP: u64 = 1_000;
/// A backup that takes longer is given up.
const PATIENCE: Duration = Duration::from_secs(10);

/// A worker that takes backups.
pub(in crate::workload) async fn archivist(mut worker: Worker) {
    while !worker.stopped() {
        let pause = worker.time(300.0, 15_000.0);
        worker.stop().sleep(pause).await;
        let Some(server) = worker.any_server() else { continue };
        let client = worker.at(server);
        let open = worker.recorder().call(worker.me(), Action::Backup);
        let Ok(Ok(file)) = tokio::time::timeout(PATIENCE, take(&client)).await else {
            open.end(Ended::Refused("unavailable".to_owned()));
            continue;
        };
        match restored(&file) {
            Ok((found, revision)) => open.end(Ended::Ok(Answer::Read { found, revision })),
            Err(last) => {
                let (from, what) = (worker.recorder().now(), "a restore".to_owned());
                worker.recorder().liveness(Liveness { what, from, done: None, last });
            }
        }
    }
}

async fn take(client: &Client) -> Result<Vec<u8>, Error> {
    let mut backup = client.cluster().backup().await?;
    let mut file = Vec::new();
    while let Some(part) = backup.next().await? {
        file.extend_from_slice(&part);
    }
    Ok(file)
}

/// All keys of a backup, and its revision, if a cluster can begin with it.
fn restored(file: &[u8]) -> Result<(Vec<Seen>, u64), String> {
    let (header, state) = ringfence_codec::backup::read(file).map_err(|error| error.to_string())?;
    let all = state.read(&Range::new(Select::Span(Span::Prefix(Bytes::new())))).map_err(|why| why.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let found = all.keys.iter().map(|kept| Seen {
        key: text(&kept.key),
        value: text(&kept.value),
        mod_revision: kept.mod_revision,
    });
    let found = found.collect();
    let mut surviving = sessions(&state);
    surviving.retain(|(_, kind)| *kind != SessionKind::Attached);
    let founded = state.restored_from_backup(JUMP).map_err(|why| why.to_string())?;
    founded.verify_invariants()?;
    if sessions(&founded) != surviving {
        return Err(format!("it has the sessions {:?} instead of {surviving:?}", sessions(&founded)));
    }
    Ok((found, header.revision))
}

fn sessions(state: &State) -> Vec<(u64, SessionKind)> {
    let session =
        |record| if let Record::Session(session) = record { Some((session.id.0, session.kind)) } else { None };
    state.records().map_while(Result::ok).filter_map(session).collect()
}
