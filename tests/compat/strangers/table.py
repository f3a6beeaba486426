"""Tries every port of a member, with each of its settings, each history and each caller."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import asdict, dataclass

import probes
from histories import HISTORIES, PRIVATE, TRUSTED, with_roles
from network import CLI, HERE, LOOPBACK, PORTS, Member, Network, Setup, number
from testbed import same

SETUPS = (
    PRIVATE,
    Setup("all addresses", "0.0.0.0", has_tls=True),
    Setup("certificates beside plain ports", "0.0.0.0", has_tls=True, needs_certificates=True),
    Setup("optional certificates", "0.0.0.0", has_tls=True, has_optional_certificates=True),
    TRUSTED,
)


@dataclass(frozen=True)
class Caller:
    name: str
    is_remote: bool = False
    is_other_user: bool = False
    has_certificate: bool = False
    has_token: bool = False


CALLERS = (
    # It has the server's user id, which counts for nothing on another machine.
    Caller("another machine", is_remote=True),
    Caller("another local user", is_other_user=True),
    Caller("the server's user"),
    Caller("a certificate", is_other_user=True, has_certificate=True),
    Caller("the machine token", is_other_user=True, has_certificate=True, has_token=True),
)


def is_chosen(setup: Setup, port: str, caller: Caller, roles_allow: bool) -> bool:
    """Whether the operator has chosen to let this caller read and write through this port."""
    is_local = setup.host_of(port) == LOOPBACK
    if port == "metrics" or (is_local and caller.is_remote):
        return False
    if setup.needs_certificates and setup.is_tls(port):
        return caller.has_certificate
    return (
        setup.is_trusted
        or (roles_allow and port != "peer")
        or (is_local and not caller.is_other_user)
        or (caller.has_token and port == "client")
    )


def expected(setup: Setup, caller: Caller, roles_allow: bool) -> dict[str, str]:
    return {
        port: probes.SERVED if is_chosen(setup, port, caller, roles_allow) else probes.REFUSED
        for port in setup.ports()
    }


def start(network: Network, member: Member, caller: Caller) -> subprocess.Popen[str]:
    ports = member.setup.ports()
    plan = probes.Plan(
        host=HERE if caller.is_remote else LOOPBACK,
        ports={port: (number(port, member.id), member.setup.is_tls(port)) for port in ports},
        is_other_user=caller.is_other_user,
        has_certificate=caller.has_certificate,
        token=(network.place / "token").read_text().strip() if caller.has_token else "",
    )
    where = network.there if caller.is_remote else []
    return subprocess.Popen(
        [*where, sys.executable, probes.__file__, json.dumps(asdict(plan))],
        cwd=network.place,
        env={"RINGFENCE_CLI": CLI},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def try_callers(network: Network, member: Member, has_roles: bool) -> None:
    token = network.place / "token"
    shutil.copy(network.place / member.data / ".machine-token", token)
    token.chmod(0o644)
    with ExitStack() as cleanups:
        running = {one: cleanups.enter_context(start(network, member, one)) for one in CALLERS}
        for turn, roles_allow in enumerate((True, False) if has_roles else (False,), start=1):
            if turn == 2:
                network.operator(member, "access", "off")
            network.operator(member, "kv", "put", probes.KEY, f"round {turn}")
            for process in running.values():
                print(file=process.stdin, flush=True)
            for caller, process in running.items():
                assert process.stdout
                results = json.loads(process.stdout.readline())
                wanted = expected(member.setup, caller, roles_allow)
                same(f"{caller.name} in round {turn}", results, wanted)


def only_chosen_callers_get_in(network: Network) -> None:
    same("the ports that have a probe", sorted(probes.PROBES), sorted(PORTS))
    for setup in SETUPS:
        for history in HISTORIES:
            print(f"{setup.name}, {history.__name__.replace('_', ' ')}")
            member = history(network, setup)
            try_callers(network, member, has_roles=history is with_roles)
            network.stop_members()
            for data in network.place.glob(f"{member.cluster}?"):
                shutil.rmtree(data)
