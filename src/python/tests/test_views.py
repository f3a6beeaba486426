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
        client.kv.put(name + "a", "1")
        if os.fork() == 0:
            assert view["a"] == "1"
            view.wait_for(client.kv.put(name + "a", "2").revision)
            os._exit(view["a"] != "2")
        assert os.wait()[1] == 0
        """)
    )
