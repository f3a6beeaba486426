"""Helpers of the tests. All waits have a generous bound, and none asserts a speed."""

import fcntl
import os
import shutil
from pathlib import Path

import pytest

import testbed
from testbed import PATIENCE_S

BINARIES = Path(os.environ["RINGFENCED"]).parent
EXAMPLES = Path(os.environ["PACKAGES_DIRECTORY"]) / "examples"
NODE_APPLICATION = Path(os.environ["PACKAGES_DIRECTORY"]) / "node/application"
HAS_NODE = shutil.which("npm") is not None
# Longer than any wait, so an expiry can't pass for a release.
LONG_TTL = 10 * PATIENCE_S
# Seconds. With the short grace, the package could repeat an interruption during a clean-up.
SHORT_GRACE = 0.02
CLEAN_UP = 0.2
# The shell's grandchild locks the file `alive` for as long as it lives.
SCRIPT = f"flock alive sh -c 'touch began; sleep {LONG_TTL}'; echo finished"

needs_node = pytest.mark.skipif(not HAS_NODE, reason="Node isn't installed")


def until(condition, pause=0.02):
    return testbed.until("the condition holds", condition, pause_s=pause)


def claims(client, name):
    """The tokens of a lock's owners and waiters."""
    return sorted(entry.create_revision for entry in client.kv.list(f"{name}/"))


def revoke(cluster, name, token):
    cluster.ask("lock", "release", name, "--force", "--token", str(token))


def repetitions(caplog):
    """The seconds that each warning of a repeated interruption names."""
    return sorted(one.args[0] for one in caplog.records if "work still runs" in one.msg)


def succeeds(program):
    assert program.ended() == 0, "\n".join(program.said())


def is_script_running(directory):
    with (directory / "alive").open() as alive:
        try:
            fcntl.flock(alive, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False
