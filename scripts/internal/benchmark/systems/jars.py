"""Fetches ZooKeeper and Curator from Maven Central, in the versions that the tests use."""

import subprocess
from functools import cache
from pathlib import Path

from testbed import Failed


@cache
def class_path(*sources: Path) -> str:
    """Returns the class path of the jars, and of these Java files, which it compiles."""
    command = ["scripts/zookeeper", "classpath", *map(str, sources)]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        raise Failed("ZooKeeper needs Java 17, Maven, and its jars from Maven Central.")
    return done.stdout.strip()
