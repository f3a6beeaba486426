//! Tests how revisions of any size are split into messages that clients accept.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use ringfence_core::{Command, Delete, Entry, Op, Put, Request, Revision, Span, Txn};
use ringfence_listen::limits::MESSAGE_BYTES_MAX;
use ringfence_proto::v1;
use ringfence_replica::Replica;
use ringfence_service::watch::{Backlog, Begin, Delivery, Filter, Hub, Mailbox, Portion, Step, TooLarge, Watching};

use super::wording::{GrpcWording, WHOLE};

const MIB: usize = 1 << 20;

struct Fixture {
    replica: Arc<Replica>,
    hub: Arc<Hub>,
}

impl Fixture {
    fn new() -> Self {
        let replica = Replica::new();
        Self { hub: Hub::new(replica.clone()), replica }
    }

    fn apply(&self, ops: Vec<Op>) -> Revision {
        let txn = Command::Txn(Txn { then: ops, ..Txn::default() });
        let entry = Entry { requests: vec![Request::from(txn)], ..Entry::default() };
        self.replica.apply(self.replica.applied() + 1, Some(&entry));
        self.replica.revision()
    }

    /// Creates `keys` keys with these key and value lengths, and deletes them in one revision.
    fn delete(&self, keys: usize, length: usize, value: usize) -> Revision {
        // Write as many keys per transaction as its limits allow.
        let together = (2 * MIB / (length + value)).clamp(1, 100);
        for first in (0..keys).step_by(together) {
            let last = keys.min(first + together);
            self.apply((first..last).map(|key| put(&format!("{key:0length$}"), value)).collect());
        }
        self.apply(vec![Op::Delete(Delete::new(Span::Prefix(Bytes::new())))])
    }

    fn watch(&self, from: Revision, prev_kv: bool) -> Watching {
        let filter = Filter { span: Span::Prefix(Bytes::new()), no_put: false, no_delete: false, prev_kv };
        Watching::begin(&self.hub, filter, Begin::At(from), &Mailbox::default(), 1)
    }

    /// Returns all messages of a watch that starts at revision `from`.
    fn messages(&self, from: Revision, prev_kv: bool, delivery: Delivery) -> Result<Vec<v1::WatchEvents>, TooLarge> {
        let (mut watching, mut backlog, mut messages) = (self.watch(from, prev_kv), Backlog::default(), Vec::new());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        loop {
            match runtime.block_on(watching.step(&self.hub.outbox())) {
                Step::Events(changes) => backlog.add(changes),
                Step::Again => {}
                _ => return Ok(messages),
            }
            while let Some(next) = backlog.next_revision() {
                let Portion { events, more } = backlog.next::<GrpcWording>(&watching, delivery)?;
                let message = v1::WatchEvents { events, more };
                assert_eq!(revision(message.events.first()), next, "each earlier revision is delivered exactly once");
                assert!(message.encoded_len() < MESSAGE_BYTES_MAX);
                messages.push(message);
            }
        }
    }
}

fn put(key: &str, value: usize) -> Op {
    Op::Put(Put::new(Bytes::copy_from_slice(key.as_bytes()), vec![7; value]))
}

fn revision(event: Option<&v1::Event>) -> Revision {
    event.and_then(|event| event.kv.as_ref()).map_or(0, |kv| kv.mod_revision)
}

fn former_versions(messages: &[v1::WatchEvents]) -> usize {
    messages.iter().flat_map(|message| &message.events).filter(|event| event.prev_kv.is_some()).count()
}

#[test]
fn parts_contain_all_events_and_say_whether_more_follow() {
    for seed in 0..20 {
        let (mut rng, fixture) = (SmallRng::seed_from_u64(seed), Fixture::new());
        let mut made = Vec::new();
        for _ in 0..rng.random_range(1..12) {
            let (size, keys_max) = [(0, 128), (1000, 128), (100 << 10, 20), (MIB, 2)][rng.random_range(0..4)];
            let keys = rng.random_range(1..=keys_max);
            let revision = fixture.apply((0..keys).map(|key| put(&key.to_string(), size)).collect());
            made.extend((0..keys).map(|key| (revision, key.to_string())));
        }
        let messages = fixture.messages(1, rng.random(), Delivery::InParts).unwrap();
        for pair in messages.windows(2) {
            let goes_on = revision(pair[0].events.last()) == revision(pair[1].events.first());
            assert_eq!(pair[0].more, goes_on, "seed {seed}");
        }
        assert!(!messages.last().unwrap().more);
        let events = messages.iter().flat_map(|message| &message.events);
        let reported: Vec<_> = events.map(|event| event.kv.clone().unwrap()).collect();
        let reported: Vec<_> =
            reported.iter().map(|kv| (kv.mod_revision, String::from_utf8_lossy(&kv.key).into())).collect();
        assert_eq!(reported, made, "seed {seed}");
    }
}

#[test]
fn a_whole_revision_omits_previous_versions_that_do_not_fit() {
    let fixture = Fixture::new();
    fixture.apply(vec![put("a", MIB), put("b", MIB)]);
    let second = fixture.apply(vec![put("a", MIB), put("b", MIB)]);
    let whole = fixture.messages(second, true, WHOLE).unwrap();
    assert_eq!((whole.len(), whole[0].events.len(), former_versions(&whole)), (1, 2, 1));
    let service = fixture.messages(second, true, Delivery::InParts).unwrap();
    assert_eq!((service.len(), former_versions(&service)), (2, 2));
}

#[test]
fn a_revision_too_large_for_one_message_needs_parts() {
    let fixture = Fixture::new();
    let deleted = fixture.delete(1500, 3000, 100);
    assert_eq!(fixture.messages(deleted, false, WHOLE), Err(TooLarge(deleted)));
    let service = fixture.messages(deleted, true, Delivery::InParts).unwrap();
    assert_eq!(former_versions(&service), 1500);
}

#[test]
fn the_previous_versions_in_one_revision_are_limited() {
    let fixture = Fixture::new();
    let deleted = fixture.delete(80, 3, MIB);
    let service = fixture.messages(deleted, true, Delivery::InParts).unwrap();
    assert_eq!(former_versions(&service), 64);
    assert_eq!(service.iter().map(|part| part.events.len()).sum::<usize>(), 80);
}
