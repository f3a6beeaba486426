"""Runs the `sh` blocks of the README, the tutorial and the pages that set up a cluster.

`scripts/manual --help` lists the substitutions.
"""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from sandbox import PORTS, ROOT, TOOLS, Sandbox, blocks, skip, temporary_sandbox

# A watch begins its lines with one.
REVISION = re.compile(r"^\d+ ", re.MULTILINE)

# A reader would check these after the last step. A member isn't ready during an election, so
# the script waits for that, within the deadline of `Sandbox.run`.
AFTER_SETUP = """
until curl -fsS --cacert ca.pem "https://${hosts[0]}:7601/readyz" >/dev/null; do sleep 0.5; done
echo "speaks TLS"
ringfence --credentials web.token kv put other/key value || echo "outside its role: $?"
HOME=$TMPDIR ringfence kv put app/key value || echo "without a login: $?"
"""

# Consul takes values of up to 512 KiB.
CONSUL_KEYS = {"app/": b"", "app/motd": b"two\nlines\n\n", "state": bytes(range(256)) * 2048}
BEFORE_COPY = """
ringfenced --dev --client-listen 127.0.0.1:7601 --peer-listen 127.0.0.1:7611 >server.log 2>&1 &
await_output 'is ready on' server.log
export RINGFENCE_ENDPOINTS=127.0.0.1:7601
consul() { cat "$exported"; }
"""
AFTER_COPY = """
exported=missing.json copy || echo "without Consul: failed"
exported=with-long-key.json copy || echo "with a long key: failed"
ringfence kv delete --prefix app/
ringfence kv delete state
exported=keys.json copy
for key in app/ app/motd state; do
    ringfence kv get --raw "$key" >"copied-$(tr -cd a-z <<<"$key")"
done
"""


def readme(sandbox: Sandbox) -> None:
    script = (blocks("README.md") + blocks("docs/local-cluster.md")).replace(
        "ringfenced --dev &",
        "ringfenced --dev --client-listen 127.0.0.1:7601 --peer-listen 127.0.0.1:7611"
        " >server.log 2>&1 & await_output 'is ready on' server.log",
    )
    script = re.sub(r"^(?=.*#.*until Ctrl-C)", "until_ctrl_c ", script, flags=re.MULTILINE)
    endpoints = ",".join(f"http://127.0.0.1:{port}" for port in PORTS[:3])
    sandbox.environment["RINGFENCE_ENDPOINTS"] = sandbox.localise(endpoints)
    sandbox.environment["RINGFENCED"] = str(sandbox.checkout / "target/debug/ringfenced")
    expected = [r"I hold token \d+", "today's report", "I lead", "blue"]
    expected += [r".*curl began with: \d+", "two members are enough", "one member is enough"]
    if shutil.which("grpcurl"):
        expected += [r' *"state": "HOLD_STATE_HELD",?']
    try:
        sandbox.run(script, expected)
    finally:
        # The local cluster's members outlive the shell.
        wipe = [str(sandbox.checkout / "scripts/cluster"), "wipe"]
        subprocess.run(wipe, env=sandbox.environment, capture_output=True, check=False)
    print("the commands of README.md and docs/local-cluster.md work")


def tutorial(sandbox: Sandbox) -> None:
    """Each `text` block's lines must appear, in order, in the output of the block before it."""
    page = (ROOT / "docs/tutorial.md").read_text(encoding="utf-8")
    steps = re.findall(r"```sh\n(.*?)```(?:\s*```text\n(.*?)```)?", page, re.DOTALL)
    script = "cd\n" + "".join(f"{commands}echo END OF BLOCK\n" for commands, _ in steps)
    up = "ringfence-cluster up"
    script = script.replace(up, f'{up} --free-ports >ports; eval "$(grep export ports)"')
    sandbox.environment["PATH"] = f"{sandbox.checkout}/target/debug:{os.environ['PATH']}"
    try:
        text = sandbox.run(script, [".*3 of 3 members reachable"])
    finally:
        data = sandbox.directory / "home/ringfence-tutorial/.ringfence"
        wipe = ["ringfence-cluster", "wipe", f"--directory={data}"]
        subprocess.run(wipe, env=sandbox.environment, capture_output=True, check=False)
    for (commands, shown), output in zip(steps, text.split("END OF BLOCK")[:-1], strict=True):
        lines = iter(REVISION.sub("", output).splitlines())
        if not all(line in lines for line in REVISION.sub("", shown).splitlines()):
            sys.exit(f"{commands}\nprinted:{output}\nbut the tutorial shows:\n{shown}")
    print("the commands of docs/tutorial.md work")


def next_week(sandbox: Sandbox) -> None:
    (sandbox.checkout / "ringfence_1_amd64.deb").touch()
    sandbox.environment["PATH"] = f"{sandbox.checkout}/target/debug:{os.environ['PATH']}"
    expected = ["web holds the lock", r"ringfence_leader \d"]
    expected += ["outside its role: 1", "without a login: 1", "speaks TLS"]
    sandbox.run(blocks("docs/run-it-next-week.md") + AFTER_SETUP, expected)
    print("the commands of docs/run-it-next-week.md work")


def from_consul(sandbox: Sandbox) -> None:
    if not shutil.which("jq"):
        skip("the commands of docs/from-consul.md need jq")
        return
    long_key = "k" * 20_000
    for name, keys in (("keys", CONSUL_KEYS), ("with-long-key", {long_key: b"", **CONSUL_KEYS})):
        export = [{"key": key, "value": base64.b64encode(keys[key]).decode()} for key in keys]
        (sandbox.checkout / f"{name}.json").write_text(json.dumps(export), encoding="utf-8")
    page = (ROOT / "docs/from-consul.md").read_text(encoding="utf-8")
    [recipe] = re.findall(r"```sh\n([^`]*consul kv export[^`]*)```", page)
    sandbox.environment["PATH"] = f"{sandbox.checkout}/target/debug:{os.environ['PATH']}"
    expected = ["without Consul: failed", f"not copied: {long_key}", "with a long key: failed"]
    sandbox.run(f"{BEFORE_COPY}copy() {{\n{recipe}}}{AFTER_COPY}", expected)
    for key, value in CONSUL_KEYS.items():
        if (sandbox.checkout / f"copied-{key.replace('/', '')}").read_bytes() != value:
            sys.exit(f"the recipe of docs/from-consul.md has changed the value of {key}")
    print("the commands of docs/from-consul.md work")


def main() -> None:
    for tool in TOOLS:
        if not shutil.which(tool):
            skip(f"the manual's commands need {tool}")
            return
    for test in (readme, tutorial, next_week, from_consul):
        with temporary_sandbox(Path(sys.argv[1])) as sandbox:
            test(sandbox)


if __name__ == "__main__":
    main()
