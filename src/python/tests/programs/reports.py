"""The application code that the examples of docs/python.md import."""

import time
from pathlib import Path


def build_report() -> str:
    """Works until the test creates the file `finish`. Fails while the file `down` exists."""
    while not Path("finish").exists():
        if Path("down").exists():
            raise RuntimeError("the database is down")
        time.sleep(0.05)
    return "done"
