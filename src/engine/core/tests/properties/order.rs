//! Tests that a connection's writes are applied in sequence order, regardless of the order in which
//! they arrive.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use ringfence_core::query::KeyHistory;
use ringfence_core::{Command, Entry, Op, OpenSession, Put, Request, RequestId, SessionId, SessionKind, State, Txn};

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Each request runs once, after the previous request, even if requests arrive out of order or
    /// repeatedly.
    #[test]
    fn writes_of_a_connection_are_done_in_their_order(entries in vec(vec(1..9_u64, 0..6), 1..20)) {
        let session = SessionId(1);
        let open = OpenSession {
            kind: SessionKind::Attached,
            password: "hash".into(),
            connection: 7,
            ..OpenSession::new(session, 5000, "app")
        };
        let mut state = State::default();
        let requests = vec![Command::RaiseLevel { level: 2 }.into(), Command::OpenSession(open).into()];
        state.apply(&Entry { requests, ..Entry::default() });
        for sequences in &entries {
            let requests = sequences.iter().map(|sequence| {
                let put = Put::new("key", sequence.to_string());
                let command = Command::Txn(Txn { then: vec![Op::Put(put)], ..Txn::default() });
                Request { id: Some(RequestId { session, sequence: *sequence }), connection: 7, ..command.into() }
            });
            state.apply(&Entry { requests: requests.collect(), ..Entry::default() });
        }
        let mut last = 0;
        for sequence in entries.iter().flatten() {
            last += u64::from(*sequence == last + 1);
        }
        let history = state.read(&KeyHistory { key: "key".into(), limit: 100 }).unwrap().versions;
        let done: Vec<Bytes> = history.into_iter().rev().map(|version| version.value).collect();
        prop_assert_eq!(done, (1..=last).map(|sequence| Bytes::from(sequence.to_string())).collect::<Vec<_>>());
    }
}
