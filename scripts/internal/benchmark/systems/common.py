"""What all systems need: a place for their data, and processes that end."""

import signal
import sys
from pathlib import Path

HOME = Path(".ringfence/bench")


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
