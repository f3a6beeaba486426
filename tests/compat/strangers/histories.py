"""The ways in which a member comes to run with its present settings, and with roles off."""

from __future__ import annotations

import shutil
import tarfile
from dataclasses import replace
from pathlib import Path

from network import LOOPBACK, SERVER, Member, Network, Setup, contains
from testbed import output, same

PRIVATE = Setup("loopback", LOOPBACK)
TRUSTED = Setup("a trusted network", "0.0.0.0", is_trusted=True)
# A member's directory of version 0.9.0, with roles off.
SAMPLE = Path(__file__).parents[2] / "data/released/f9f6ffd/member.tar.gz"


def founded(network: Network, setup: Setup) -> Member:
    return network.serve(Member("founded", setup))


def moved(network: Network, setup: Setup) -> Member:
    before = network.serve(Member("moved", TRUSTED))
    network.operator(before, "kv", "put", "early", "1")
    network.stop_members()
    return network.serve(replace(before, setup=setup))


def restored(network: Network, setup: Setup) -> Member:
    member = Member("restored", setup)
    elsewhere = replace(member, setup=TRUSTED).flags()
    backup = SAMPLE.with_name("cluster.backup")
    output(SERVER, "restore", backup, "--lock-wait=0", *elsewhere, cwd=network.place)
    return network.serve(member)


def joined(network: Network, setup: Setup) -> Member:
    founder = network.serve(Member("joined", PRIVATE))
    member = Member("joined", setup, id=2, founders=())
    started = network.start(member)
    client, peer = member.addresses(2)
    network.operator(founder, "cluster", "add", "2", f"--client={client}", f"--peer={peer}")
    started.until("ringfenced is ready")
    return member


def upgraded(network: Network, setup: Setup) -> Member:
    member = Member("released", setup)
    with tarfile.open(SAMPLE) as archive:
        archive.extractall(network.place / "sample", filter="data")
    data = Path(shutil.move(network.place / "sample/data", network.place / member.data))
    if setup.is_trusted:
        return network.serve(member)

    def files() -> dict[Path, tuple[int, bytes]]:
        found = (path for path in data.rglob("*") if path.is_file())
        return {path: (path.stat().st_mtime_ns, path.read_bytes()) for path in found}

    before = files()
    refused = network.start(member, "--trusted-network=peers")
    same("the exit code of a start that would turn clients away", refused.ended(), 2)
    contains("its reason", "\n".join(refused.said()), 'trusted_network = "all"')
    same("whether it has written", files() != before, False)
    # An older member would hold the level back, and then only the lock file shows the choice.
    network.serve(replace(member, setup=TRUSTED))
    same("whether the lock file is empty", (data / "lock").stat().st_size == 0, False)
    network.stop_members()
    return network.serve(member)


def with_roles(network: Network, setup: Setup) -> Member:
    """Returns a member whose roles let every caller in. The table switches them off."""
    member = network.serve(Member("roles", setup))
    network.operator(member, "role", "put", "all", "--read=*", "--write=*")
    for name in ("(anonymous)", "Ringfence client"):
        network.operator(member, "user", "add", name, "--role=all", "--no-password")
    network.operator(member, "access", "on", "--admin=alice", "--password-file=p")
    return member


HISTORIES = (founded, moved, restored, joined, upgraded, with_roles)
