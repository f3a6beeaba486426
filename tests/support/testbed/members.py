"""Real members behind a proxy, and an operator who reaches them directly."""

from __future__ import annotations

import json
import os
import ssl
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from .checks import Failed, until
from .programs import output
from .servers import Servers

OUTCOME_UNKNOWN = 499


class Members(Servers):
    """The members advertise the proxy's addresses, so no client can go around it."""

    def __init__(self, directory: Path, count: int, cleanups: ExitStack, program: str = "") -> None:
        super().__init__(program or os.environ["RINGFENCED"], directory, count, cleanups)
        self.advertised: list[str] | None = None
        # On a busy machine, slow syncs and short timeouts would cause elections without end.
        self.flags = [
            "--heartbeat-ms=400",
            "--election-timeout-ms-min=1500",
            "--election-timeout-ms-max=2000",
        ]

    def command(self, member: int) -> list[str]:
        addresses = self.advertised or self.proxy.addresses
        founders = ",".join(
            f"{one + 1}={addresses[one]}/{self.peer_addresses[one]}" for one in self.all
        )
        flags = (
            f"--cluster=suite --node-id={member + 1} --members={founders} --stop-with-stdin "
            f"--client-listen=127.0.0.1:{self.ports[member]} --founding-wait-ms=0 "
            f"--peer-listen={self.peers[member]} --disk-reserve-bytes=1048576"
        )
        command = [self.program, *flags.split(), f"--data-dir={self.data(member)}"]
        return command + self.flags + self.own_flags[member]

    def serves(self, member: int) -> bool:
        return self.request(member, "GET", "/readyz")[0] == 200

    def until_caught_up(self, member: int) -> None:
        """A member answers a fresh read only when it follows the leader and has its entries."""
        until("the member is back", lambda: self.request(member, "GET", "/v1/locks/any")[0] == 200)

    def api(self, method: str, path: str) -> Any:
        """Calls the HTTP API, and waits out an election."""
        # The operator's only POSTs open a session or acquire a lock, and can be repeated.
        unsure = OUTCOME_UNKNOWN if method == "POST" else None

        def attempt() -> tuple[int, bytes] | None:
            status, body = self.request(next(iter(self.processes)), method, f"/v1/{path}")
            return (status, body) if status < 500 and status != unsure else None

        status, body = until(f"{path} has an answer", attempt)
        if status >= 300:
            raise Failed(f"{method} {path}: {status} {body.decode()}")
        return json.loads(body or "null")

    def cli(self, *words: str | Path, given: str = "") -> str:
        command = [os.environ["RINGFENCE_CLI"], "--json", "--timeout=60s"]
        return output(*command, *words, env=self.environment | self.operator, input=given)

    def leader(self) -> int:
        return int(until("a member leads", lambda: self.api("GET", "cluster")["leader"])) - 1

    def queue(self, name: str) -> list[int]:
        """Returns the tokens of a lock's owners and waiters."""
        lock = self.api("GET", f"locks/{name}")
        return [claim["token"] for claim in lock["owners"] + lock["waiters"]]

    def take(self, name: str) -> None:
        """Waits for a lock, and keeps it."""
        session = self.api("POST", "sessions?ttl=1h")["session"]
        self.api("POST", f"locks/{name}/acquire?session={session}")

    def release(self, name: str) -> None:
        """Releases a lock's owner by force."""
        self.api("DELETE", f"locks/{name}?token={self.queue(name)[0]}")

    def password(self, text: str) -> str:
        (self.directory / "password").write_text(text)
        return f"--password-file={self.directory}/password"

    def login(self, user: str, password: str = "first password") -> Path:
        token = self.directory / f"{user}.token"
        self.cli("login", user, self.password(password), "--out", token)
        return token

    def add_user(self, user: str, rights: str) -> None:
        self.cli("role", "put", user, *rights.split())
        self.cli("user", "add", user, "--role", user, self.password("first password"))

    def enforce_roles(self) -> None:
        self.cli("access", "on", "--admin", "operator", self.password("first password"))
        token = self.login("operator")
        self.operator["RINGFENCE_CREDENTIALS"] = str(token)
        self.headers["Authorization"] = f"Bearer {token.read_text().strip()}"

    def certify(self, name: str) -> None:
        """Writes NAME.pem and NAME.key, signed by `ca`. The key has OpenSSL's traditional form."""
        request = f"req -x509 -key {name}.key -out {name}.pem -subj /CN={name} -days 2"
        if name != "ca":
            request += " -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE"
            request += " -addext subjectAltName=IP:127.0.0.1"
        for command in (f"ecparam -genkey -name prime256v1 -noout -out {name}.key", request):
            output("openssl", *command.split(), cwd=self.directory)

    def identity(self, name: str) -> dict[str, str]:
        files = {"CACERT": "ca.pem", "CERT": f"{name}.pem", "CERT_KEY": f"{name}.key"}
        return {f"RINGFENCE_{kind}": str(self.directory / file) for kind, file in files.items()}

    def require_certificates(self) -> None:
        """Takes effect at the next start."""
        for name in ("ca", "member"):
            self.certify(name)
        self.operator |= self.identity("member")
        ca, cert, key = self.identity("member").values()
        self.flags += [
            f"--client-tls-ca={ca}",
            f"--client-tls-cert={cert}",
            f"--client-tls-key={key}",
        ]
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.load_verify_locations(ca)
        self.tls.load_cert_chain(cert, key)
