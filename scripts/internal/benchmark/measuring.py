"""Runs one workload, and looks at the servers while it counts."""

import json
import os
import subprocess
import threading
import time
from pathlib import Path
from statistics import median

from testbed import Failed

from .systems.common import HOME

TICKS = os.sysconf("SC_CLK_TCK")
# What comes before and after the part that counts may take so long: writing a million keys, opening and closing 100 000 sessions.
AROUND_S = 1800


class NoResult(Failed):
    """A workload came to no result."""


def used(pids):
    """Processor seconds and resident bytes of all servers together."""
    cpu = resident = 0
    for pid in pids:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
        cpu += (int(fields[11]) + int(fields[12])) / TICKS
        for line in Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith("VmRSS:"):
                resident += int(line.split()[1]) * 1024
    return cpu, resident


def proportional(pids):
    """Bytes that all servers together take of this machine's memory: of a page that several have, each has its part (`Pss`)."""
    total = 0
    for pid in pids:
        for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Pss:"):
                total += int(line.split()[1]) * 1024
    return total


def machine_time():
    """Of all processors, since the machine was started, in ticks: the whole, and those in which a virtual machine had work, and its host didn't
    run it (`steal`)."""
    ticks = [int(field) for field in Path("/proc/stat").read_text().splitlines()[0].split()[1:9]]
    return sum(ticks), ticks[7]


def kept(directory):
    """Bytes that all files below take on the disk."""
    total = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            try:
                total += os.lstat(os.path.join(folder, name)).st_blocks * 512
            except FileNotFoundError:
                # It was deleted meanwhile.
                pass
    return total


def disk_sync_ms():
    """What a small write and its sync take here, at half of all tries: what a write can't be faster than."""
    HOME.mkdir(parents=True, exist_ok=True)
    path = HOME / "sync"
    took = []
    with open(path, "wb", buffering=0) as file:
        for _ in range(300):
            begun = time.perf_counter()
            file.write(b"x" * 512)
            os.fdatasync(file.fileno())
            took.append((time.perf_counter() - begun) * 1000)
    path.unlink()
    return median(took)


def run(system, workload, *, clients, seconds, warmup=None, rate=None, keys=None, value_bytes=None, connections=None, writers=None, keep=False, each_second=None, poisson_seed=None, command=None):
    """One run. Its result is that of the program, what the servers used between the moments when it began and ended to count, and as `stolen`
    the part of the processors' time that the machine's host kept back meanwhile."""
    warmup = min(2, seconds) if warmup is None else warmup
    command = [*(command or system.command(workload)), "--clients", clients, "--duration", f"{seconds}s", "--warmup", f"{round(warmup * 1000)}ms"]
    given = {"--rate": rate, "--keys": keys, "--value-size": value_bytes, "--connections": connections, "--writers": writers, "--poisson-seed": poisson_seed}
    for name, value in given.items():
        command += [name, value] if value is not None else []
    command += ["--keep"] if keep else []
    begun = machine_time()
    process = subprocess.Popen([str(word) for word in command], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    # Its complaints are read beside, so that it never waits for somebody to read them.
    complaints = []
    listening = threading.Thread(target=lambda: complaints.append(process.stderr.read()))
    listening.start()
    alarm = threading.Timer(AROUND_S + warmup + seconds, process.kill)
    alarm.start()
    looks, done, last = [], 0, None
    try:
        for line in process.stdout:
            last = json.loads(line)
            if "at_s" in last:
                done += last["ops_per_s"] if looks else 0
                looks.append(used(system.pids))
                if each_second:
                    each_second(last["at_s"], looks[-1])
    except BaseException:
        process.kill()
        raise
    finally:
        alarm.cancel()
        if process.poll() is None and not looks:
            process.kill()
        process.wait()
        listening.join()
    if process.returncode != 0 or not last or "workload" not in last:
        raise NoResult(f"{system.name} {workload}: {complaints[0].strip() or 'no result in time'}")
    if not rate and workload not in ("watch", "hold"):
        # In a tight loop, an operation begins whenever one ends. The program's own rate includes
        # the time until the last one has ended, which would punish a slow system in a short run.
        done, last["ops_per_s"] = last["ops"], last["ops"] / seconds
    whole, stolen = (now - then for now, then in zip(machine_time(), begun))
    apart = {"stolen": stolen / max(1, whole), "proportional_mib": proportional(system.pids) / 2**20}
    return {**last, **servers(looks, max(1, done), seconds), **apart}


def servers(looks, operations, seconds):
    (cpu, _), (cpu_then, resident) = looks[0], looks[-1]
    return {
        "cpu_us_per_op": (cpu_then - cpu) * 1e6 / operations,
        "cpu_cores": (cpu_then - cpu) / seconds,
        "resident_mib": resident / 2**20,
    }
