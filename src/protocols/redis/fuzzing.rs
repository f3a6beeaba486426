//! Runs jobs on a state without a cluster, for fuzzers and unit tests.

use bytes::{Bytes, BytesMut};
use ringfence_core::{Command, Entry, Refusal, State, levels::LEVEL_NEWEST};

use crate::{
    batch::Batch,
    budget::{Budget, Tier},
    commands,
    draft::{Draft, took_effect},
    job::{Job, Step, Work},
    reply::{Error, Reply},
    request::Parser,
    sandbox::Script,
    subscribers::Subscribers,
};

/// Parses the bytes as a connection's requests, and runs their commands on a new state.
///
/// # Panics
/// If the parsed requests depend on how the bytes are split into reads, or if a job's transaction
/// fails.
pub fn redis_requests(bytes: &[u8]) {
    let requests = parse(bytes, bytes.len().max(1));
    assert_eq!(requests, parse(bytes, 3));
    let mut alone = Alone::new();
    for mut words in requests {
        if let Ok(command) = commands::find(&words.remove(0), &words) {
            let reply = alone.run(Work::One(Step::Command(command, words)), Budget::of(Tier::Small));
            [false, true].into_iter().for_each(|resp3| reply.encode(resp3, &mut BytesMut::new()));
        }
    }
}

/// Runs the bytes as a script.
///
/// # Panics
/// If the script's transaction fails.
pub fn redis_scripts(bytes: &[u8]) {
    let (keys, arguments) = (vec!["a".into(), "b".into()], vec!["owner".into(), "1000".into()]);
    let script = Script { source: Bytes::copy_from_slice(bytes), keys, arguments, writes: true };
    Alone::new().run(Work::One(Step::Script(script)), Budget::of(Tier::Small)).encode(true, &mut BytesMut::new());
}

fn parse(bytes: &[u8], piece_bytes: usize) -> Vec<Vec<Bytes>> {
    let (mut parser, mut input, mut requests) = (Parser::default(), BytesMut::new(), Vec::new());
    for piece in bytes.chunks(piece_bytes) {
        input.extend_from_slice(piece);
        loop {
            match parser.next(&mut input) {
                Ok(Some(words)) => requests.push(words),
                Ok(None) => break,
                Err(_) => return requests,
            }
        }
    }
    requests
}

/// A state without a cluster, which applies each job's transaction at once.
pub(crate) struct Alone {
    pub state: State,
    pub clock_ms: u64,
}

impl Alone {
    pub fn new() -> Self {
        let mut alone = Self { state: State::default(), clock_ms: 1000 };
        assert!(alone.apply(Command::RaiseLevel { level: LEVEL_NEWEST }).is_ok());
        alone
    }

    pub fn apply(&mut self, command: Command) -> Result<ringfence_core::Reply, Refusal> {
        let entry = Entry { clock_ms: self.clock_ms, wall_ms: 0, requests: vec![command.into()] };
        self.state.apply(&entry).replies.remove(0)
    }

    pub fn draft(&self, work: Work, budget: Budget) -> Draft {
        let mut batch = Batch::new(self.state.clone());
        batch.add(batch.run(&Job { database: 0, work }, &|_| true, &Subscribers::default(), budget), None);
        batch.finish()
    }

    pub fn run(&mut self, work: Work, budget: Budget) -> Reply {
        let mut draft = self.draft(work, budget);
        match self.apply(Command::Txn(draft.transaction(None))) {
            Ok(ringfence_core::Reply::Txn(reply)) => assert!(took_effect(&reply)),
            other => assert!(matches!(other, Err(Refusal::LimitExceeded { .. })), "{other:?}"),
        }
        draft.outcomes.remove(0).reply.map_err(Error::from).into()
    }
}
