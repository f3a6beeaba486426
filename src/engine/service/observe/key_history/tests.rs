//! Tests the way from applied entries, through the record and its file, to a comparison.

use std::{collections::BTreeMap, fs, path::Path, sync::Arc};

use bytes::Bytes;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use ringfence_core::{
    Command, Delete, Op, Put, PutEnd, Request, Revision, SessionId, Span, Writer, levels::LEVEL_NEWEST,
};
use ringfence_proto::{
    peer::{KeySearch, Purge},
    v1::{KeyDiffRequest, KeyDiffResponse},
};
use ringfence_replica::Replica;

use super::{
    diff::{When, compare},
    gather::range_of,
};
use crate::{
    fake::{entry, open, txn},
    observe::{
        losses::file::NAME,
        timeline::{History, Keeper},
        versions::{batch::Batch, past::Moment},
    },
};

struct Member {
    replica: Arc<Replica>,
    history: Arc<History>,
    keeper: Arc<Keeper>,
}

impl Member {
    fn blank(directory: Option<&Path>, bytes_max: u64) -> Self {
        let replica = Replica::new();
        let history = History::follow(&replica);
        history.limit_keys(bytes_max);
        let keeper = Keeper::open(&history, 1, directory.map(Path::to_owned), &Default::default());
        Self { replica, history, keeper }
    }

    fn start(directory: Option<&Path>, bytes_max: u64) -> Self {
        let member = Self::blank(directory, bytes_max);
        member.apply(1, "", Command::SetInstance { instance: 7 });
        member.apply(1, "", Command::RaiseLevel { level: LEVEL_NEWEST });
        member
    }

    /// Starts another member on a snapshot of this one.
    fn copy(&self, directory: Option<&Path>, bytes_max: u64) -> Self {
        let copy = Self::blank(directory, bytes_max);
        let (index, state) = self.replica.state();
        copy.replica.install(index, state);
        copy
    }

    fn apply(&self, ms: u64, user: &str, command: Command) -> Revision {
        let writer = (!user.is_empty()).then(|| Writer { user: user.to_owned(), ..Writer::default() });
        let entry = entry(ms, [Request { writer, ..command.into() }]);
        let outcome = self.replica.apply(self.replica.applied() + 1, Some(&entry));
        assert!(outcome.replies.iter().all(Result::is_ok), "{outcome:?}");
        outcome.revision
    }

    fn put(&self, ms: u64, user: &str, key: &str, value: impl Into<Bytes>) -> Revision {
        self.apply(ms, user, txn([Op::Put(Put::new(key.to_owned(), value))]))
    }

    fn delete(&self, ms: u64, user: &str, key: &str) -> Revision {
        self.apply(ms, user, txn([Op::Delete(Delete::new(Span::Key(key.to_owned().into())))]))
    }

    fn compact(&self, ms: u64) {
        self.apply(ms, "", Command::Compact { revision: self.replica.revision() });
    }

    fn recorded(&self) -> Batch {
        self.history.keys.take_all().0
    }
}

/// Compares the first member's keys with an earlier moment, from the records of all these members.
fn diff(members: &[&Member], prefix: &str, moment: Moment) -> KeyDiffResponse {
    let (state, keys) = (members[0].replica.state().1, Span::Prefix(prefix.to_owned().into()));
    let diff = match moment {
        Moment::Revision(revision) => KeyDiffRequest { revision, ..Default::default() },
        Moment::WallMs(wall_ms) => KeyDiffRequest { wall_ms, ..Default::default() },
    };
    let search = KeySearch { ranges: vec![range_of(&keys)], diff: Some(diff), ..KeySearch::default() };
    let parts = members.iter().map(|member| member.history.keys.find(&search)).collect();
    compare(&state, &keys, Some(When::of(&state, moment).unwrap()), parts).unwrap()
}

fn in_words(page: &KeyDiffResponse) -> Vec<String> {
    let words = page.keys.iter().map(|key| {
        let earlier = key.earlier_value.as_ref().map(|value| value.escape_ascii().to_string());
        let otherwise = if key.unknown { "unknown" } else { &key.kind };
        format!("{}={}", key.key.escape_ascii(), earlier.as_deref().unwrap_or(otherwise))
    });
    words.collect()
}

#[test]
fn a_comparison_is_right_or_says_what_it_lacks() {
    let (mut known, mut unknown) = (0, 0);
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let member = Member::start(None, 4000 << (seed % 5));
        let mut keys = BTreeMap::<Bytes, Bytes>::new();
        let mut states = Vec::new();
        let mut ms = 1;
        for step in 0..400 {
            ms += if random.random_bool(0.9) { 1 } else { 2000 };
            let key = format!("k/{}", random.random_range(0..30).min(random.random_range(0..30)));
            let user = ["anna", "bob"][step % 2];
            let revision = if random.random_bool(0.25) {
                keys.remove(key.as_bytes());
                member.delete(ms, user, &key)
            } else {
                keys.insert(key.clone().into(), step.to_string().into());
                member.put(ms, user, &key, step.to_string())
            };
            states.push((revision, ms, keys.clone()));
            if step % 25 == 0 {
                member.history.keys.settle();
            }
            if step == 350 {
                member.compact(ms);
            }
        }
        for (revision, ms, earlier) in states.iter().step_by(7) {
            for moment in [Moment::Revision(*revision), Moment::WallMs(*ms)] {
                let page = diff(&[&member], "k/", moment);
                assert_eq!(page.complete_since_wall_ms, 0);
                for key in keys.keys().chain(earlier.keys()) {
                    let is_lost = page.lost.iter().any(|lost| lost.first <= key && *key <= lost.last);
                    let said = match page.keys.iter().find(|said| said.key == key) {
                        Some(said) if !said.unknown => said.earlier_value.as_ref(),
                        None if !is_lost || keys.contains_key(key) => keys.get(key),
                        _ => {
                            assert!(seed % 5 < 4 || *revision < 300, "seed {seed}: a large record lacks {key:?}");
                            unknown += 1;
                            continue;
                        }
                    };
                    assert_eq!(said, earlier.get(key), "seed {seed}: {key:?} at {moment:?}");
                    known += 1;
                }
            }
        }
    }
    assert!(known > unknown && unknown > 1000, "{known} known, {unknown} unknown");
}

#[test]
fn a_flood_stays_within_the_limit_and_loses_only_its_own_short_lived_versions() {
    const LIMIT: usize = 256 << 10;
    let place = tempfile::tempdir().unwrap();
    let member = Member::start(Some(place.path()), LIMIT as u64);
    member.put(10, "web", "web/setting", "old");
    let before = member.put(10, "billing", "billing/rate", "40");
    member.delete(11, "billing", "billing/rate");
    member.put(100_000, "web", "web/setting", "new");
    member.delete(100_000, "web", "web/setting");
    for number in 0..10_000 {
        let (ms, key) = (100_000 + number, format!("web/queue/{number}"));
        member.put(ms, "web", &key, vec![b'x'; 100]);
        member.delete(ms, "web", &key);
        if number % 100 == 99 {
            member.keeper.save(true).unwrap();
            assert!(fs::metadata(place.path().join(NAME)).unwrap().len() <= LIMIT as u64 + 4096);
        }
    }
    member.compact(200_000);
    member.keeper.save(true).unwrap();
    for member in [&member.copy(Some(place.path()), LIMIT as u64), &member] {
        let Batch { versions, holes, .. } = member.recorded();
        let bytes = versions.iter().map(|past| past.weight()).chain(holes.iter().map(|(_, hole)| hole.weight()));
        assert!((LIMIT / 2..=LIMIT).contains(&bytes.sum()));
        for (prefix, expected) in [("billing/", "billing/rate=40"), ("web/s", "web/setting=old")] {
            let page = diff(&[member], prefix, Moment::Revision(before));
            assert_eq!(
                (in_words(&page), page.lost.len(), page.complete_since_wall_ms),
                (vec![expected.to_owned()], 0, 0)
            );
        }
        assert!(versions.iter().any(|past| *past.key == *b"web/setting" && past.is_deleted));
        let flooded = diff(&[member], "web/queue/", Moment::Revision(before + 4));
        assert!(!flooded.lost.is_empty() || flooded.keys[0].unknown, "{flooded:?}");
    }
}

#[test]
fn many_users_stay_within_the_limit() {
    const LIMIT: usize = 16 << 10;
    let member = Member::start(None, LIMIT as u64);
    for number in 0..2000 {
        let name = format!("user{number}");
        member.put(10 + number, &name, &name, "value");
        member.delete(10 + number, &name, &name);
        member.history.keys.settle();
    }
    let Batch { versions, holes, .. } = member.recorded();
    let bytes = versions.iter().map(|past| past.weight()).chain(holes.iter().map(|(_, hole)| hole.weight()));
    assert!(bytes.sum::<usize>() <= LIMIT);
}

#[test]
fn a_hot_key_keeps_its_first_versions_and_its_deletion() {
    let member = Member::start(None, 1 << 20);
    let revisions: Vec<_> = (1..=1000).map(|ms| member.put(ms, "web", "hot", ms.to_string())).collect();
    member.delete(1001, "anna", "hot");
    member.compact(1002);
    let versions = member.recorded().versions;
    assert_eq!((versions.len(), versions[16].user()), (17, "anna"));
    let at = |number: usize| in_words(&diff(&[&member], "", Moment::Revision(revisions[number - 1]))).concat();
    assert_eq!([at(1), at(500), at(1000)], ["hot=1", "hot=unknown", "hot=1000"]);
}

#[test]
fn keys_with_a_session_or_an_expiry_are_neither_recorded_nor_offered() {
    let member = Member::start(None, 1 << 20);
    member.apply(2, "", open(1, 60_000));
    let puts = [
        Put { end: PutEnd::AfterMs(60_000), ..Put::new("redis/0/lock", "1") },
        Put::new("redis/0/plain", "1"),
        Put { session: Some(SessionId(1)), ..Put::new("worker", "1") },
    ];
    let before = Moment::Revision(member.apply(3, "", txn(puts.map(Op::Put))));
    member.apply(4, "", txn([Op::Delete(Delete::new(Span::From("r".into())))]));
    assert_eq!(in_words(&diff(&[&member], "", before)), ["redis/0/lock=expiry", "redis/0/plain=1", "worker=session"]);
    // A snapshot's history doesn't say which key had an expiry.
    let copy = member.copy(None, 1 << 20);
    assert_eq!(in_words(&diff(&[&copy], "redis/", before)), ["redis/0/lock=unknown", "redis/0/plain=unknown"]);
    member.compact(5);
    assert_eq!(in_words(&diff(&[&member], "", before)), ["redis/0/plain=1"]);
}

#[test]
fn a_redis_key_whose_version_isnt_recorded_is_neither_deleted_nor_made_permanent() {
    let member = Member::start(None, 1 << 20);
    let set = |ms, key: &'static str, end| {
        member.apply(ms, "", txn([Op::Put(Put { anew: true, end, ..Put::new(key, "old") })]))
    };
    for ms in 2..40 {
        set(ms, "redis/0/hot", PutEnd::Never);
    }
    let before = Moment::Revision(set(40, "redis/0/timed", PutEnd::AfterMs(60_000)));
    for key in ["redis/0/hot", "redis/0/timed"] {
        member.apply(41, "", txn([Op::Put(Put { anew: true, ..Put::new(key, "new") })]));
    }
    let expected = ["redis/0/hot=unknown", "redis/0/timed=unknown"];
    assert_eq!(in_words(&diff(&[&member], "redis/", before)), expected);
    member.compact(42);
    assert_eq!(in_words(&diff(&[&member], "redis/", before)), expected);
}

#[test]
fn a_snapshot_gives_its_history_and_another_member_fills_the_gap_before_it() {
    let member = Member::start(None, 1 << 20);
    let first = member.put(10, "", "a", "1");
    member.delete(20, "", "a");
    let second = member.put(30, "", "b", "2");
    member.compact(30);
    member.delete(40, "anna", "b");
    let copy = member.copy(None, 1 << 20);
    copy.compact(50);
    assert_eq!(copy.recorded().versions[0].user(), "anna");
    let answer = |members: &[&Member], revision| {
        let page = diff(members, "", Moment::Revision(revision));
        (in_words(&page).concat(), page.complete_since_wall_ms)
    };
    assert_eq!(answer(&[&copy], second), ("b=2".to_owned(), 0));
    assert_eq!(answer(&[&copy], first), ("b=unknown".to_owned(), 40));
    assert_eq!(answer(&[&copy, &member], first), ("a=1".to_owned(), 0));
}

#[test]
fn a_purge_leaves_the_file_and_outlasts_a_replay_but_spares_later_values() {
    let place = tempfile::tempdir().unwrap();
    let has_secret = || fs::read(place.path().join(NAME)).unwrap().windows(7).any(|bytes| bytes == b"hunter2");
    let write = |member: &Member| ["hunter2", "second", "third"].map(|value| member.put(10, "", "password", value));
    let member = Member::start(Some(place.path()), 1 << 20);
    let revisions = write(&member);
    member.keeper.save(false).unwrap();
    assert!(has_secret());
    member.history.keys.learn(&[Purge { key: "password".into(), prefix: false, revision: revisions[1] }]);
    assert!(!member.history.keys.has_saved_purges());
    member.keeper.save(false).unwrap();
    assert!(member.history.keys.has_saved_purges() && !has_secret());

    let (replaying, away) = (Member::start(Some(place.path()), 1 << 20), Member::start(None, 1 << 20));
    replaying.keeper.save(false).unwrap();
    away.history.keys.learn(&replaying.history.exchange(2, &Default::default()).purges);
    for member in [replaying, away] {
        write(&member);
        member.compact(20);
        member.keeper.save(true).unwrap();
        let at = |revision| in_words(&diff(&[&member], "", Moment::Revision(revision))).concat();
        assert_eq!([at(revisions[0]), at(revisions[1])], ["password=unknown", "password=second"]);
    }
    assert!(!has_secret());
}

#[test]
fn a_file_that_was_cut_off_claims_no_version_that_it_lacks() {
    let place = tempfile::tempdir().unwrap();
    let member = Member::start(Some(place.path()), 1 << 20);
    let before = member.put(10, "", "a", "1");
    member.keeper.save(true).unwrap();
    member.delete(20, "", "a");
    member.compact(30);
    member.keeper.save(true).unwrap();
    let whole = fs::read(place.path().join(NAME)).unwrap();
    for length in 0..=whole.len() {
        fs::write(place.path().join(NAME), &whole[..length]).unwrap();
        let page = diff(&[&member.copy(Some(place.path()), 1 << 20)], "", Moment::Revision(before));
        assert!(page.complete_since_wall_ms > 0 || in_words(&page) == ["a=1"], "{length}");
        assert!(length < whole.len() || page.complete_since_wall_ms == 0);
    }
}
