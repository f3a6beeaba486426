"""What was measured, as it is kept in a file, and the machine it was measured on."""

import contextlib
import json
import os
import platform
import subprocess
import time
from pathlib import Path
from typing import Any

from . import compact


def machine(sync_ms):
    memory = next(line for line in Path("/proc/meminfo").read_text().splitlines() if line.startswith("MemTotal"))
    return {
        "date": time.strftime("%Y-%m-%d"),
        "processor": processor(),
        "cores": os.cpu_count(),
        "memory_gib": round(int(memory.split()[1]) / 2**20, 1),
        "system": f"Linux {platform.release().split('-')[0]}",
        "file_system": file_system(Path(".ringfence")),
        "sync_ms": round(sync_ms, 3),
        "commit": commit(),
    }


def processor():
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    named = [line.partition(":")[2].strip() for line in lines if line.lower().startswith(("model name", "hardware"))]
    return named[0] if named else platform.machine()


def file_system(path):
    said = subprocess.run(["findmnt", "-n", "-o", "FSTYPE", "-T", path], capture_output=True, text=True)
    return said.stdout.strip() or "unknown"


def commit():
    said = subprocess.run(["git", "rev-parse", "--short", "HEAD"], capture_output=True, text=True)
    return said.stdout.strip() or "unknown"


# What is measured, of which a later file counts instead of an earlier one.
PARTS = ["workloads", "rounds", "curves", "same_client", "several_workers", "repeats", "leases", "java_client", "distance", "last_release", "versions", "failover", "storm", "undisturbed", "overload", "snapshots", "run"]


def joined(files):
    """Several files as one: what a later one measured counts instead of what an earlier one did."""
    everything = {part: {} for part in PARTS}
    commits = []
    for file in files:
        one = comparable(read(file))
        commits.append(one.get("machine", {}).get("commit"))
        for part in PARTS:
            everything[part] |= one.get(part, {})
        if one.get("note"):
            everything["note"] = one["note"]
        for part in ["machine", "settings"]:
            # The disk's sync is compared with workloads of the same run.
            if one.get(part) and (one.get("workloads") or part not in everything):
                everything[part] = one[part]
    if "machine" in everything:
        everything["machine"]["commit"] = " and ".join(dict.fromkeys(filter(None, commits)))
    return everything


def comparable(value: Any, of_jvm: bool = False) -> Any:
    """Returns a copy without the figures that would mislead.

    A JVM's memory shows the heap that it may use. The bytes written, in older files, count whole
    dirtied pages of the kernel's cache, not what reached the device.
    """
    if isinstance(value, list):
        return [comparable(one, of_jvm) for one in value]
    if not isinstance(value, dict):
        return value
    return {
        key: comparable(one, of_jvm or key == "zookeeper")
        for key, one in value.items()
        if key != "disk_bytes_per_op" and not (of_jvm and "_mib" in key)
    }


def read(file):
    """What this program has saved; or the lines of `scripts/failover --json`, of whatever systems and settings, of `scripts/overload --json`, or of
    `scripts/snapshots --json`."""
    text = Path(file).read_text()
    with contextlib.suppress(json.JSONDecodeError):
        whole = json.loads(text)
        if "curves" in whole or "java_client" in whole:
            return whole
    failover, undisturbed, overload, snapshots = {}, {}, {}, {}
    for line in text.splitlines():
        one = json.loads(line)
        if "load" in one:
            overload[one["load"]] = one
        elif "elections" in one:
            undisturbed[f"{one['system']}, {one['settings']}"] = one
        elif "snapshots" in one:
            snapshots[str(one["keys"])] = one
        else:
            failover.setdefault(f"{one['system']}, {one['settings']}", []).append(one)
    return {"failover": failover, "undisturbed": undisturbed, "overload": overload, "snapshots": snapshots}


def save(results, file):
    file = Path(file)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(compact.text(results) + "\n")
