"""A proclamation that the network delays doesn't overwrite a later one."""

import asyncio
import queue
import socket
import socketserver
import threading
from contextlib import suppress

import pytest

import ringfence
import ringfence.aio
from support import BINARIES, LONG_TTL, until
from testbed import PATIENCE_S

DELAYED = b"the delayed value"


def finished_calls(received):
    """Counts the HEADERS frames of HTTP/2 that end a stream."""
    count = start = 0
    while start + 9 <= len(received):
        count += received[start + 3] == 1 and received[start + 4] & 1
        start += 9 + int.from_bytes(received[start : start + 3])
    return count


class Relay(socketserver.BaseRequestHandler):
    """Keeps the first request with `DELAYED` back, and breaks its client's connection."""

    def handle(self):
        received = bytearray()

        def answer():
            with suppress(OSError):
                while chunk := member.recv(65536):
                    received.extend(chunk)
                    with suppress(OSError):
                        self.request.sendall(chunk)

        member = socket.create_connection(self.server.member)
        threading.Thread(target=answer, daemon=True).start()
        with suppress(OSError):
            while chunk := self.request.recv(65536):
                if DELAYED in chunk and self.server.first.acquire(blocking=False):
                    return self.server.kept.put((member, chunk, received))
                member.sendall(chunk)
        member.close()


@pytest.fixture
def relay(start):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        relay.daemon_threads, relay.first, relay.kept = True, threading.Lock(), queue.Queue()
        relay.endpoint = f"127.0.0.1:{relay.server_address[1]}"
        options = ["--dev", "--client-listen", "127.0.0.1:0", "--client-address", relay.endpoint]
        server = start(BINARIES / "ringfenced", *options)
        relay.member = tuple(server.until("ringfenced is ready on").split()[0].split(":"))
        threading.Thread(target=relay.serve_forever, args=[0.05], daemon=True).start()
        yield relay
        relay.shutdown()
        server.process.terminate()
        server.ended()


def test_a_delayed_attempt_changes_nothing(relay):
    with ringfence.Client(relay.endpoint, timeout=LONG_TTL) as client:
        election = client.election("boss")
        for term in election.lead(ttl=LONG_TTL):
            term.proclaim(DELAYED)
            term.proclaim("later")
            member, request, received = relay.kept.get(timeout=PATIENCE_S)
            with member:
                before = finished_calls(received)
                member.sendall(request)
                until(lambda before=before, received=received: finished_calls(received) > before)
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
