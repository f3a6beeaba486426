"""Runs each scenario of the runbooks on a new cluster, which the production guide builds."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path

from sandbox import HERE, TOOLS, Sandbox, blocks, temporary_sandbox
from scenarios import load
from testbed.manual import Scenario


def run(scenario: Scenario, sandbox: Sandbox) -> None:
    (sandbox.checkout / "ringfence_1_amd64.deb").touch()
    sandbox.environment["PATH"] = f"{sandbox.checkout}/target/debug:{os.environ['PATH']}"
    parts = [
        # The subshell leaves a runbook only the guide's files. Its login has expired, too.
        f"(\n{blocks('docs/run-it-next-week.md')})",
        (HERE / "witness.sh").read_text(encoding="utf-8"),
        (HERE / "faults.sh").read_text(encoding="utf-8"),
        "lose_logins",
        scenario.opening,
        f"start_witness {'announced' if scenario.announces_outage() else 'forbidden'}",
        scenario.script,
        "check_cluster",
    ]
    sandbox.run("\n".join(parts), ["the cluster is whole"])


def main() -> None:
    programs, *names = sys.argv[1:]
    scenarios = load()
    if unknown := [name for name in names if name not in scenarios]:
        sys.exit(f"no runbook is named {unknown[0]}; choose from: {', '.join(scenarios)}")
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        sys.exit(f"the runbooks need {', '.join(missing)}")
    for name in names or scenarios:
        print(f"following the runbook {name}", flush=True)
        with temporary_sandbox(Path(programs)) as sandbox:
            run(scenarios[name], sandbox)
    print("the runbooks work")


if __name__ == "__main__":
    main()
