"""What all systems need: a place for their data, ports, and processes that end."""

import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

HOME = Path(".ringfence/bench")
READY_WITHIN_S = 60


class NotReady(Exception):
    """A system didn't start in time."""


def until(what, ready):
    """Waits until it is so."""
    deadline = time.monotonic() + READY_WITHIN_S
    while not ready():
        if time.monotonic() > deadline:
            raise NotReady(f"{what} isn't ready after {READY_WITHIN_S} s; its logs are below {HOME}")
        time.sleep(0.05)


def gone(pid):
    """A process has ended with all of its threads, so that its ports are free; its parent may not have looked yet."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except (FileNotFoundError, ProcessLookupError):
        return True
    return fields[0] == "Z" and int(fields[17]) <= 1


def end_in_order():
    """Whoever is asked to stop stops what it has started, too."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))


class Processes:
    """A peer's nodes, each a process with a log, and all of their data below one directory."""

    def __init__(self, name):
        self.home = HOME / name
        self.running = {}
        self.commands = {}
        # Ends with the nodes.
        self.helpers = ExitStack()

    def clear(self):
        shutil.rmtree(self.home, ignore_errors=True)
        self.home.mkdir(parents=True)

    def begin(self, node, command):
        """Begins it; with no command as it was begun the last time."""
        self.commands[node] = command or self.commands[node]
        with open(self.home / f"{node}.log", "ab") as log:
            self.running[node] = subprocess.Popen(self.commands[node], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def pids(self):
        return [process.pid for process in self.running.values()]

    def kill(self, node):
        self.running[node].kill()
        self.running[node].wait()

    def end(self):
        # The data are deleted anyway, and etcd would spend seconds on handing over its leadership.
        for node in self.running:
            self.kill(node)
        self.running.clear()
        self.helpers.close()
        shutil.rmtree(self.home, ignore_errors=True)
