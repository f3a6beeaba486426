"""Keys, transactions, watches, and bad input."""

import pickle

import pytest

import ringfence as rf
from ringfence._engine import wait
from support import until


def test_keys_are_bytes(client, name):
    key = name.encode() + b"\xff\0"
    written = client.kv.put(key, "ü")
    assert client.kv.entry(bytearray(key)) == (key, "ü".encode(), 1, *[written.revision] * 2, None)
    assert client.kv.get(client.kv.put(name, memoryview(b""), sequential=True).key) == b""
    assert (client.kv.delete(name), client.kv.delete(prefix=name)) == (0, 2)


def test_lists_and_states_span_several_pages(client, name):
    keys = {f"{name}/{number}".encode(): bytes(900_000) for number in range(4)}
    for key, value in [*keys.items(), (f"{name}0", "outside")]:
        client.kv.put(key, value)
    assert [entry.key for entry in client.kv.list(f"{name}/")] == list(keys)
    assert list(next(client.watch(prefix=f"{name}/")).keys) == list(keys)


def test_a_failed_comparison_under_a_lock_is_no_loss(client, name):
    create = dict(when=[rf.absent(name)], then=[rf.put(name, "b")], otherwise=[rf.get(name)])
    with client.lock(name) as lock:
        first, second = lock.kv.txn(**create), lock.kv.txn(**create)
        assert first and first.results == [(first.revision, name.encode())]
        assert not second and second.results == [b"b"]
        when = [
            rf.exists(name),
            rf.holds(name, lock.token),
            rf.value(name, "<", "c"),
            rf.version(name, "!=", 2),
            rf.create_revision(name, "==", first.revision),
            rf.mod_revision(name, ">", 0),
        ]
        assert client.kv.txn(when=when, then=[rf.delete(name)]).results == [1]


def test_a_watch_resumes_and_closes(client, name, pool):
    key = name.encode()
    first = client.kv.put(name, "1").revision
    with client.watch(name) as changes:
        assert next(changes).keys == {key: b"1"}
        second = client.kv.put(name, "2").revision
        client.kv.delete(name)
        assert next(changes) == next(client.watch(name, after=first)) == rf.Put(key, b"2", second)
        assert isinstance(next(changes), rf.Delete)
        rest = pool.submit(list, changes)
    assert rest.result() == []


CYCLE = []
CYCLE.append(CYCLE)


@pytest.mark.parametrize(
    ("call", "kind", "message"),
    [
        (lambda c: c.kv.put("k", 5), TypeError, "`value` must be a string or bytes, not a number"),
        (lambda c: c.kv.put("k", CYCLE), TypeError, "not a list"),
        (lambda c: c.kv.get(object()), TypeError, "not object"),
        (lambda c: c.kv.get("\ud800"), ValueError, "surrogates"),
        (lambda c: c.kv.put("k", "v", bind=True), ValueError, "needs a session"),
        (lambda c: c.kv.delete(), TypeError, "either `key` or `prefix`"),
        (lambda c: c.kv.delete(prefix=""), ValueError, "empty"),
        (lambda c: c.kv.txn(when=[rf.get("k")]), TypeError, "list of comparisons"),
        (lambda c: c.kv.txn(when=[rf.value("k", ">=", "")]), ValueError, "`relation`"),
        (lambda c: c.lock("").acquire(), ValueError, "`name` must not be empty"),
        (lambda c: c.lock("a\n").acquire(), ValueError, "INVALID_NAME"),
        (lambda c: c.lock("a", ttl=0).acquire(), ValueError, "`ttl` must be more than 0"),
        (lambda c: c.lock("a", ttl=0.001).acquire(), ValueError, "TTL_OUT_OF_RANGE"),
        (lambda c: c.lock("a", ttl="10s").acquire(), TypeError, "number of seconds"),
        (lambda c: c.lock("a", timeout=float("nan")).acquire(), ValueError, "`timeout`"),
        (lambda c: c.lock("a", permits=0).acquire(), ValueError, "`permits`"),
        (lambda c: c.lock("a").token, RuntimeError, "isn't held yet"),
        (lambda c: c.once("a", "job"), TypeError, "callable"),
        (lambda c: rf.Client("no port"), ValueError, "is not host:port"),
        (lambda c: rf.Client([]), ValueError, "no member"),
        (lambda c: rf.Client([1]), TypeError, "list of strings"),
        (lambda c: rf.Client(cacert="missing.pem"), ValueError, "missing.pem"),
    ],
)
def test_bad_input(client, call, kind, message):
    with pytest.raises(kind, match=message):
        call(client)


def test_clients_and_refusals_survive_pickling(client):
    with pytest.raises(rf.RefusedError) as caught:
        pickle.loads(pickle.dumps(client)).kv.put("k" * 5000, "")
    copy = pickle.loads(pickle.dumps(caught.value))
    assert (copy.reason, copy.metadata["limit"]) == ("LIMIT_EXCEEDED", "4096")


def test_a_panic_fails_only_its_call(client, name):
    with client.lock(name) as lock:
        with pytest.raises(rf.RingfenceError, match="a bug in Ringfence"):
            wait("an unknown operation panics")
        lock.kv.put(name, "still working")


def test_warnings_of_the_rust_client_reach_the_logger(cluster, tmp_path, caplog):
    rf.Client(credentials=tmp_path / "missing").kv.get("k")
    until(lambda: "the token can't be read" in caplog.text)


def test_claims_are_marked_left_out_and_never_deleted(client, name):
    prefix = f"{name}/"
    marked, plain = client.watch(prefix=prefix), client.watch(prefix=prefix, claims=False)
    start = next(marked).revision
    next(plain)
    with client.lock(name) as lock, client.lock(f"{name}/m"):
        for delete in [
            lambda: client.kv.delete(prefix=prefix),
            lambda: lock.kv.txn(then=[rf.delete(prefix=prefix), rf.get(name)]).results[0],
        ]:
            for key in ["!", "k", "z"]:
                client.kv.put(prefix + key, "")
            assert [e.claim for e in client.kv.list(prefix)] == [False, True, False, True, False]
            assert len(client.kv.list(prefix, claims=False)) == delete() == 3
        assert lock.kv.delete(prefix=prefix) == 0
        state = next(client.watch(prefix=prefix))
        assert state.claims == state.keys.keys() and len(state.claims) == 2
        assert next(client.watch(prefix=prefix, claims=False)).keys == {}
    client.kv.put(prefix + "end", "")
    for watch in [marked, client.watch(prefix=prefix, after=start)]:
        assert [next(watch).claim for _ in range(17)] == [True] * 2 + [False] * 12 + [True] * 2 + [
            False
        ]
    assert [next(plain) for _ in range(13)][-1].key.endswith(b"end")


def test_a_watch_offers_whole_revisions(client, name):
    start = client.kv.put(name, "").revision
    for keys in ["ab", "c"]:
        client.kv.txn(then=[rf.put(name + key, "") for key in keys])
    revisions = client.watch(prefix=name, after=start).revisions()
    assert [[change.last for change in next(revisions)] for _ in range(2)] == [
        [False, True],
        [True],
    ]
