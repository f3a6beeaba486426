"""Live copies of a prefix."""

import asyncio

import pytest

import ringfence
from support import succeeds, until


def test_a_view_applies_whole_transactions(client, name, pool):
    def write(number):
        puts = [ringfence.put(f"{name}/{key}", str(number)) for key in "abc"]
        return client.kv.txn(then=puts).revision

    write(0)
    with client.view(f"{name}/", decode=int) as view:
        first = view.snapshot()
        writes = pool.submit(lambda: [write(number) for number in range(1, 51)])
        seen = 0
        for snapshot in view.changes():
            assert snapshot["a"] == snapshot["b"] == snapshot["c"] >= seen
            if (seen := snapshot["a"]) == 50:
                break
        writes.result()
        view.wait_for(write(51))
        assert dict(view) == {"a": 51, "b": 51, "c": 51}
        assert first["a"] == 0
        loop = pool.submit(list, view.changes())
    assert len(loop.result()) <= 1
    assert view.stale and view["a"] == 51


def test_a_view_leaves_out_claims_and_bad_values(client, name, caplog):
    with client.view(f"{name}/", decode=int) as view, client.lock(name):
        view.wait_for(client.kv.put(f"{name}/rate", "fast").revision)
        assert not view and list(view.unreadable) == ["rate"]
        assert "can't decode 'rate'" in caplog.text
        view.wait_for(client.kv.put(f"{name}/rate", "5").revision)
        assert view == {"rate": 5} and not view.unreadable
        client.kv.delete(f"{name}/rate")
        until(lambda: "rate" not in view)
    with pytest.raises(TypeError, match="`decode` must be callable"):
        client.view(name, "json")


def test_a_view_is_stale_in_an_outage(ringfence_server):
    async def main():
        client = ringfence_server.aio_client()
        await client.kv.put("config/colour", "blue")
        async with await client.view("config/") as view:
            with ringfence_server.outage():
                until(lambda: view.stale)
                assert view["colour"] == "blue"
                with (
                    ringfence.Client(timeout=0.2) as impatient,
                    pytest.raises(ringfence.UnavailableError),
                ):
                    impatient.view("config/")
            await client.kv.put("config/colour", "red")
            async for snapshot in view.changes():
                if snapshot["colour"] == "red":
                    break
            until(lambda: not view.stale)

    asyncio.run(main())


def test_a_forked_child_has_a_live_view(python):
    succeeds(
        python("""
        import os, ringfence
        client = ringfence.Client(timeout=180)
        view = client.view(name)
        view.wait_for(client.kv.put(name + "a", "1").revision)
        if os.fork() == 0:
            assert view["a"] == "1"
            view.wait_for(client.kv.put(name + "a", "2").revision)
            os._exit(view["a"] != "2")
        assert os.wait()[1] == 0
        """)
    )


def test_a_view_keeps_the_last_good_value_even_if_nobody_read_it(client, name):
    def write(*values):
        view.wait_for(max(client.kv.put(name + "rate", value).revision for value in values))
        return dict(view), list(view.unreadable)

    with client.view(name, decode=int, keep_last=True) as view:
        assert write("5", "7", "7,") == ({"rate": 7}, ["rate"])
        assert write(*"abcdefghij") == ({"rate": 7}, ["rate"])
        assert write("8") == ({"rate": 8}, [])
        client.kv.delete(name + "rate")
        assert write("9,") == ({}, ["rate"])


def test_a_silent_cluster_is_unavailable_and_does_not_block_a_forked_child(python):
    succeeds(
        python("""
        import os, pickle, ringfence.testing, signal
        with ringfence.testing.Server() as server:
            client = ringfence.Client(server.endpoint, timeout=1800)
            view = client.view("")
            view.wait_for(client.kv.put("a", "1").revision)
            hasty = ringfence.Client(server.endpoint, timeout=2)
            next(hasty.watch("a"))
            server._process.send_signal(signal.SIGSTOP)
            if os.fork() == 0:
                os._exit(view.get("a") != "1" or not view.stale)
            assert os.wait()[1] == 0
            try:
                raise AssertionError(hasty.kv.get("a"))
            except ringfence.UnavailableError as error:
                copy = pickle.loads(pickle.dumps(error))
                assert type(copy) is ringfence.UnavailableError
        """)
    )
