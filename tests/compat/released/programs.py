"""Asks built programs for their commands, flags, settings, routes and metrics."""

from __future__ import annotations

import json
import re
import shutil
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from baseline import WORK, Listing
from testbed import free_port, output, plain_environment, until
from testbed.members import Members

PROGRAMS = ["ringfenced", "ringfence", "ringfence-cluster"]
# The OpenAPI document lacks these routes.
OTHER_ROUTES = ["/", "/health", "/livez", "/metrics", "/readyz", "/version"]
FLAG = re.compile(r"^  (?:(-\w), |    )(--[\w-]+)", re.MULTILINE)


def section(title: str, text: str) -> str:
    return text.partition(f"\n{title}:\n")[2].split("\n\n")[0]


def flags(program: Path, *words: str) -> Listing:
    """Lists a command and those below it, each with its flags, their values and variables."""
    text = output(program, *words, "-h", env=plain_environment())
    if words:
        text = text.replace(section("Global options", text), "")
    facts = {flag for pair in FLAG.findall(text) for flag in pair if flag}
    facts.update(re.findall(r"\[env: (\w+)", text))
    for values in re.findall(r"\[possible values: (.*?)\]", text):
        facts.update(values.split(", "))
    listing = {" ".join([program.name, *words]): facts}
    commands = "\n".join(section(title, text) for title in ("Commands", "Extras"))
    for command in re.findall(r"^  (\S+)", commands, re.MULTILINE):
        if command != "help":
            listing |= flags(program, *words, command)
    return listing


def settings(server: Path) -> Listing:
    """One table defines the keys of the file, their flags and their variables."""
    keys = section("Configuration keys", output(server, "-h", env=plain_environment()))
    return {flag[2:].replace("-", "_"): set() for _, flag in FLAG.findall(keys)}


def routes(members: Members) -> Listing:
    served = [path for path in OTHER_ROUTES if members.request(0, "GET", path)[0] not in (404, 405)]
    listing: Listing = {f"GET {path}": set() for path in served}
    document = json.loads(members.request(0, "GET", "/v1/openapi.json")[1])
    for path, methods in document["paths"].items():
        for method, call in methods.items():
            listing[f"{method.upper()} {path}"] = {p["name"] for p in call.get("parameters", [])}
    return listing


def metrics(members: Members, ports: list[int]) -> Listing:
    """Some metrics show only on a leader with followers, with TLS, or after a refusal."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def of_all_members() -> str:
        members.request(0, "POST", "/v1/locks/a-lock/acquire?session=1")
        pages = [opener.open(f"http://127.0.0.1:{port}/metrics").read() for port in ports]
        # The client port has the metrics with etcd's names.
        text = b"".join([*pages, members.request(0, "GET", "/metrics")[1]]).decode()
        return text if "ringfence_follower_lag_entries{" in text else ""

    members.take("a-lock")
    text = until("a leader reports ringfence_follower_lag_entries", of_all_members)
    return {name: {kind} for name, kind in re.findall(r"^# TYPE (\S+) (\w+)", text, re.MULTILINE)}


def describe(folder: Path) -> dict[str, Listing]:
    place = WORK / "members"
    shutil.rmtree(place, ignore_errors=True)
    place.mkdir(parents=True)
    with ExitStack() as cleanups:
        members = Members(place, 2, cleanups, str(folder / "ringfenced"))
        ports = [free_port() for _ in members.all]
        for member, port in enumerate(ports):
            listeners = {"metrics": port, "redis": free_port(), "zookeeper": free_port()}
            for name, number in listeners.items():
                members.own_flags[member].append(f"--{name}-listen=127.0.0.1:{number}")
        members.require_certificates()
        members.start()
        return {
            "flags": dict(pair for name in PROGRAMS for pair in flags(folder / name).items()),
            "settings": settings(folder / "ringfenced"),
            "routes": routes(members),
            "metrics": metrics(members, ports),
        }
