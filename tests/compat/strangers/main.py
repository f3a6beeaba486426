"""Checks that a caller reads or changes something only if the operator has chosen so."""

from __future__ import annotations

import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import table
from network import CLI, HERE, SERVER, THERE, Member, Network, Setup, contains, number
from testbed import Program, same, until

EXPOSED = Setup("all addresses", "0.0.0.0")
COMMANDS = (
    "kv get secret",
    "kv list",
    "kv history secret",
    "kv restore secret --revision 1 --dry-run",
    "kv purge secret",
    "watch secret",
    "kv put secret other",
    "kv delete secret",
    "lock run job -- true",
    "lock list",
    "session list",
    "backup stolen",
    "user list",
    "user add other --no-password",
    "access on --admin other --password-file p",
    "access off",
    "cluster top",
    "cluster remove 1 --force",
)


def command(network: Network, words: str) -> tuple[int, str]:
    endpoint = f"--endpoints={HERE}:{number('client')}"
    return network.stranger(CLI, endpoint, "--timeout=2m", *words.split())


def status_of(network: Network, path: str) -> str:
    address = f"http://{HERE}:{number('client')}{path}"
    return network.stranger("curl", "--noproxy", "*", "-sw", "%{http_code}", address)[1][-3:]


def refuses_commands(network: Network, member: Member, options: str = "") -> None:
    def contents() -> list[str]:
        return [network.operator(member, noun, "list") for noun in ("kv", "session", "user")]

    before = contents()
    for words in COMMANDS:
        code, said = command(network, f"{options} {words}")
        same(f"the exit code of `{words}`, which said {said!r}", code, 1)
        contains(words, said, "trusted_network")
        same(f"whether {said!r} advises a useless login", "ringfence login" in said, False)
    same("the keys, sessions and users", contents(), before)
    same("the exit code of the status", command(network, "cluster status")[0], 0)
    for path in ("/readyz", "/health", "/v1/overview"):
        same(path, status_of(network, path), "200")


def only_the_operator_opens_a_new_cluster(network: Network) -> None:
    members = [Member("new", EXPOSED, one, founders=(1, 2, 3)) for one in (1, 2, 3)]
    for member in members[:2]:
        network.start(member)
    until("an answer", lambda: status_of(network, "/readyz") == "503")
    # These calls wait for the founding, so they are the first that the cluster sees.
    early = (f"cluster add 9 --client {THERE}:1 --peer {THERE}:2", "backup early", "kv put early 1")
    with ThreadPoolExecutor() as pool:
        answers = pool.map(lambda words: command(network, words), early)
        network.serve(members[2])
        for words, (code, said) in zip(early, answers):
            same(f"whether `{words}` passed, which said {said!r}", code == 0, False)
    first = members[0]
    network.operator(first, "kv", "put", "secret", "the value")
    same("the keys", network.operator(first, "kv", "list", "--keys-only").split(), ["secret"])
    refuses_commands(network, first)
    log = network.members[0].output
    until("the warning about TLS", lambda: b"set client_tls_cert" in log.read_bytes())
    contains("the log", log.read_text(encoding="utf-8"), "ringfence access on")

    network.operator(first, "access", "on", "--admin=alice", "--password-file=p")
    contains("a stranger's read", command(network, "kv get secret")[1], "may not read")
    same("the login", command(network, "login alice --password-file p --out alice")[0], 0)
    same("the admin's read", command(network, "--credentials alice kv get secret")[0], 0)
    same("a repeat", command(network, "access on --admin alice --password-file p")[0], 0)

    code, said = command(network, "--credentials alice access off")
    same("the exit code of `access off`", code, 0)
    contains("its message", said, "trusted_network")
    refuses_commands(network, first, "--credentials alice")
    same("the admin's way back", command(network, "--credentials alice access on")[0], 0)
    same("the admin's read", command(network, "--credentials alice kv get secret")[0], 0)


def no_member_starts_with_a_plain_peer_port(network: Network) -> None:
    """The first member's directory exists, and the second's doesn't."""
    exposed = f"--peer-listen=0.0.0.0:{number('peer')}"
    for member in (Member("new", EXPOSED, founders=(1, 2, 3)), Member("other", EXPOSED)):
        flags = [flag for flag in member.flags() if not flag.startswith("--peer-listen")]
        for words in ([], ["--check-config"], ["restore", "any.backup"]):
            code, said = network.stranger(SERVER, *words, *flags, exposed)
            same(f"the exit code of {words}", code, 2)
            contains("its reason", said, 'trusted_network = "peers"')


def main() -> None:
    with tempfile.TemporaryDirectory() as place:
        try:
            network = Network(Path(place))
            for case in (
                table.only_chosen_callers_get_in,
                only_the_operator_opens_a_new_cluster,
                no_member_starts_with_a_plain_peer_port,
            ):
                case(network)
                network.stop_members()
                print("ok:", case.__name__.replace("_", " "))
        finally:
            Program.stop_all()


if __name__ == "__main__":
    main()
