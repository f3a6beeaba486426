"""nginx and haproxy in front of the members, configured with the text of docs/proxies.md."""

import re
import socket
import subprocess
from pathlib import Path

from drivers import Stage
from testbed import reserve_port, same, until
from testbed.members import Members
from workshop import need

MANUAL = Path(__file__).resolve().parents[3] / "docs/proxies.md"
NGINX_PATHS = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
# The manual's text goes in place of TEXT.
FILES = {
    "haproxy": "global\n maxconn 1000\nTEXT",
    "nginx": "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}\n"
    f"http {{ access_log off; {''.join(f'{one}_temp_path {one};' for one in NGINX_PATHS)} TEXT }}",
}
OPTIONS = {"haproxy": ["-db", "-f"], "nginx": ["-e", "stderr", "-p", ".", "-c"]}


def hidden_cluster(stage: Stage, count: int, plain: bool = False) -> Members:
    """Starts members whose own addresses are out of the clients' reach.

    With `plain`, they have their default timeouts, and the suite's own proxy is left out.
    """
    members = stage.cluster(count)
    if plain:
        members.flags, members.proxy.addresses = [], members.endpoints.split(",")
    members.advertised = [f"127.0.0.1:{reserve_port(stage.cleanups)}" for _ in members.all]
    members.start()
    return members


def begin_behind(
    stage: Stage, program: str, timeout_s: int, plain: bool = False
) -> tuple[Members, str]:
    """Returns the members and the proxy's address. The proxy cuts silent calls at the timeout."""
    need(program)
    members, port = hidden_cluster(stage, 3, plain), reserve_port(stage.cleanups)
    address = f"127.0.0.1:{port}"
    [text] = re.findall(rf"```{program}\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    for number, real in zip((1, 2, 3, 9), [*members.proxy.addresses, address], strict=True):
        text = text.replace(f"10.0.0.{number}:7601", real)
    text, timeouts = re.subn(r"\b[56]0s\b", f"{timeout_s}s", text)
    same("the manual's timeouts", timeouts, 2)
    (stage.directory / "proxy.conf").write_text(FILES[program].replace("TEXT", text))
    with (stage.directory / "proxy.log").open("ab") as log:
        command = [program, *OPTIONS[program], "proxy.conf"]
        process = subprocess.Popen(command, cwd=stage.directory, stdout=log, stderr=log)
    stage.cleanups.enter_context(process)
    stage.cleanups.callback(process.kill)

    def listens() -> bool:
        same(f"the exit code of {program}", process.poll(), None)
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    until(f"{program} listens", listens)
    stage.connect(members, RINGFENCE_ENDPOINTS=address)
    return members, address
