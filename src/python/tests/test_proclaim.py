"""A proclamation that the network delays doesn't overwrite a later one."""

import asyncio
from collections import defaultdict
from contextlib import ExitStack, suppress

import pytest

import ringfence
import ringfence.aio
from support import BINARIES, LONG_TTL, until
from testbed import reserve_port
from testbed.proxy import Proxy

DELAYED = "the delayed value"


def finished_calls(received):
    """Counts the HEADERS frames of HTTP/2 that end a stream."""
    count = start = 0
    while start + 9 <= len(received):
        count += received[start + 3] == 1 and received[start + 4] & 1
        start += 9 + int.from_bytes(received[start : start + 3])
    return count


class Relay(Proxy):
    """Counts a request as trapped until the member has answered it."""

    def __init__(self, port):
        self.received = defaultdict(bytearray)
        super().__init__([port])

    async def send(self, to, data):
        self.received[to] += data
        with suppress(OSError):
            await super().send(to, data)

    async def deliver_late(self, request, member, client):
        received = self.received[client]
        before = finished_calls(received)
        member.write(request)
        await asyncio.to_thread(until, lambda: finished_calls(received) > before)


@pytest.fixture
def relay(start):
    with ExitStack() as cleanups:
        port = reserve_port(cleanups)
        relay = Relay(port)
        cleanups.callback(relay.close)
        addresses = [f"--client-listen=127.0.0.1:{port}", f"--client-address={relay.addresses[0]}"]
        server = start(BINARIES / "ringfenced", "--dev", *addresses)
        server.until("ringfenced is ready on")
        yield relay
    server.process.terminate()
    server.ended()


def test_a_delayed_attempt_changes_nothing(relay):
    relay.trap(DELAYED)
    with ringfence.Client(relay.addresses[0], timeout=LONG_TTL) as client:
        election = client.election("boss")
        for term in election.lead(ttl=LONG_TTL):
            term.proclaim(DELAYED)
            term.proclaim("later")
            assert relay.trapped == 1
            relay.deliver_trapped()
            until(lambda: not relay.trapped)
            assert election.leader().value == b"later"
            break


def test_proclamations_keep_their_order_through_an_outage(ringfence_server):
    async def main():
        election = ringfence_server.aio_client().election("boss")
        async for term in election.lead(ttl=LONG_TTL):
            with ringfence_server.outage():
                calls = [asyncio.create_task(term.proclaim(str(number))) for number in range(20)]
                await asyncio.sleep(0)
                calls[5].cancel()
            await asyncio.wait(calls)
            assert (await election.leader()).value == b"19"
            break

    asyncio.run(main())
