//! Takes backups under load, and restores clusters from them.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use ringfence_core::{
    Caller, Claim, Command, Entry, Mode, OpenSession, Refusal, Reply, Request, SessionId, SessionKind, Span, State,
    access::InForce,
    query::{ClaimByKey, Range, Select, Stats},
    snapshot::Record,
};
use ringfence_probes::effects;

use crate::{
    history::{Action, Answer, Ended, Liveness, Restore, Seen, Tokens},
    techniques::Technique,
    workload::worker::Worker,
    world::clients::backup_file,
};

/// The number of revisions that a restored cluster skips.
const JUMP: u64 = 1_000;
/// The timeout of a backup.
const PATIENCE: Duration = Duration::from_secs(10);

type Failure = Box<dyn std::error::Error>;

pub(in crate::workload) async fn archivist(mut worker: Worker) {
    while !worker.stopped() {
        worker.rest(300.0, 15_000.0).await;
        let Some(server) = worker.any_server() else { continue };
        let client = worker.at(server);
        let open = worker.begin(Action::Backup);
        let Ok(Ok(file)) = tokio::time::timeout(PATIENCE, backup_file(&client)).await else {
            open.end(Ended::Refused("unavailable".to_owned()));
            continue;
        };
        match examine(&worker, &file) {
            Ok(answer) => open.end(Ended::Ok(answer)),
            Err(why) => {
                let (from, what) = (worker.recorder().now(), "a restore".to_owned());
                worker.recorder().liveness(Liveness { what, from, done: None, last: why.to_string() });
            }
        }
    }
}

/// Reads the backup at its oldest revision, and restores it. Records both results in the history.
/// Returns the backup's keys.
fn examine(worker: &Worker, file: &[u8]) -> Result<Answer, Failure> {
    let (header, saved) = ringfence_codec::backup::read(file)?;
    let oldest = saved.read(&Stats)?.compacted;
    if oldest > 0 && worker.common.testbed.plan().allows(Technique::OldestRevision) {
        let call = worker.begin(Action::ListAt { prefix: "k/".to_owned(), revision: oldest });
        call.end(Ended::Ok(Answer::Read { found: keys(&saved, "k/", oldest)?, revision: oldest }));
    }
    let restored = saved.clone().restored_from_backup(JUMP)?;
    restored.verify_invariants()?;
    let restore = Restore {
        at: worker.recorder().now(),
        revision: header.revision,
        jump: JUMP,
        saved: tokens(&saved)?,
        restored: tokens(&restored)?,
        first_token: first_token(restored.clone())?,
        ttls_ms: ttls_ms(&saved, saved.read(&Stats)?.clock_ms),
        lives_ms: lives_ms(restored)?,
    };
    worker.recorder().add(|history| history.restores.push(restore));
    Ok(Answer::Read { found: keys(&saved, "", 0)?, revision: header.revision })
}

fn below(prefix: &'static str) -> Range {
    Range::new(Select::Span(Span::Prefix(prefix.into())))
}

fn keys(state: &State, prefix: &'static str, revision: u64) -> Result<Vec<Seen>, Refusal> {
    let found = state.read(&Range { revision, ..below(prefix) })?.keys;
    Ok(found.iter().map(|kept| Seen::new(&kept.key, &kept.value, kept.mod_revision)).collect())
}

fn tokens(state: &State) -> Result<Tokens, Refusal> {
    let mut tokens = Tokens::default();
    for kept in state.read(&below(""))?.keys {
        match state.read(&ClaimByKey { key: kept.key })? {
            Some(claim) if claim.owner => tokens.owners.insert(claim.token),
            Some(claim) => tokens.waiters.insert(claim.token),
            None => continue,
        };
    }
    Ok(tokens)
}

/// Returns the time that a restore owes each session. A session past its deadline gets none: it
/// has ended, and only waits for the entry that removes it.
fn ttls_ms(state: &State, clock_ms: u64) -> BTreeMap<u64, u64> {
    let ttl_of = |record| match record {
        Record::Session(session) if session.kind != SessionKind::Attached => {
            Some((session.id.0, if session.deadline_ms > clock_ms { session.ttl_ms } else { 0 }))
        }
        _ => None,
    };
    state.records().map_while(Result::ok).filter_map(ttl_of).collect()
}

/// Takes a new lock in a restored state, and returns its token.
fn first_token(mut state: State) -> Result<u64, Failure> {
    let (session, rules) = (SessionId(1), state.read(&InForce)?.rules);
    let claim = Claim {
        name: "restored".into(),
        session,
        suffix: Bytes::new(),
        mode: Mode::Exclusive,
        value: Bytes::new(),
        attempt: 0,
        call: 0,
        only_if_free: true,
    };
    let by = (rules > 0).then(|| Caller::new("", rules));
    let commands = [Command::OpenSession(OpenSession::new(session, 1_000, "restored")), Command::Claim(claim)];
    let requests = commands.map(|command| Request { by: by.clone(), ..command.into() }).into();
    let reply = state.apply(&Entry { requests, ..Entry::default() }).replies.pop();
    // This state is a private copy, so discard the effects that it reported. Otherwise they would
    // be recorded as part of the next entry in the simulated cluster's log.
    drop(effects::take());
    match reply {
        Some(Ok(Reply::Claimed(claim))) => Ok(claim.token),
        other => Err(format!("its first claim got {other:?}").into()),
    }
}

/// Advances a restored state's clock until all sessions have expired. Returns how long each session
/// lived.
fn lives_ms(mut state: State) -> Result<BTreeMap<u64, u64>, Refusal> {
    let (start_ms, mut lives_ms) = (state.read(&Stats)?.clock_ms, BTreeMap::new());
    while let Some(clock_ms) = state.read(&Stats)?.next_deadline_ms {
        let expired = state.apply(&Entry { clock_ms, ..Entry::default() }).expired;
        lives_ms.extend(expired.into_iter().map(|id| (id.0, clock_ms.saturating_sub(start_ms))));
    }
    drop(effects::take());
    Ok(lives_ms)
}
