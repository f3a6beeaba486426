"""What is wanted, and whether it is met. Ratios are of our figure to that of a peer in the same run."""

from collections.abc import Iterator
from statistics import median

from . import client_targets, distance_targets
from .curves import WORK_RATE
from .rounds import SAME_WORK_RATE

PEER = "etcd"
NOT_MEASURED = "not measured"


class Row:
    """A line of the table: what is wanted, what was measured, and whether that is enough; `met` is None if it wasn't measured."""

    def __init__(self, what, target, measured=NOT_MEASURED, met=None):
        self.what, self.target, self.measured, self.met = what, target, measured, met

    def verdict(self):
        return NOT_MEASURED if self.met is None else "met" if self.met else "NOT met"


def judge(results):
    workloads, curves = results["workloads"], results["curves"]
    rows = [
        *(Row(*verdict) for verdict in distance_targets.judge(results)),
        *(Row(*verdict) for verdict in client_targets.same_client(results)),
        *(Row(*verdict) for verdict in client_targets.one_client(results)),
        *by_java_client(results["java_client"]),
        watchers(curves),
        # A full run doesn't begin with the same work on all servers.
        *same_work({} if results["run"] else workloads),
        more_work(curves),
        million_keys(curves),
        restart(curves),
        sessions(curves),
        failover(results),
        planned(results),
        cut_off(results),
        undisturbed(results),
        expiry(results),
        snapshots(results),
    ]
    return rows


def by_java_client(run: dict) -> Iterator[Row]:
    """Compares large parents and sessions with small ones."""
    for name, sizes in run.get("sizes", {}).items():
        small, large = sorted(sizes, key=int)
        cost = sizes[large]["cpu_us_per_op"] / sizes[small]["cpu_us_per_op"]
        what = f"{large} {name} against {small}, servers' processor time"
        yield Row(what, "≤ 1", f"{cost:.2f}×", cost <= 1)


def same_work(workloads):
    """What each server has in memory, and what the machine gives for all three: they share the pages of their program."""
    case, what = f"put, {SAME_WORK_RATE}/s", "memory after the same work"
    for figure, subject in [("resident_mib", what), ("proportional_mib", f"{what}, pages that servers share counted once")]:
        measured = client_targets.multiple(workloads.get(case, {}), PEER, figure)
        yield Row(subject, "≤ 1/5") if measured is None else Row(subject, "≤ 1/5", f"{measured:.2f}×", measured <= 1 / 5)


def fraction(number):
    return "1" if number == 1 else f"1/{round(1 / number)}"


def point(curves, name, system, size):
    points = curves.get(name, {}).get("systems", {}).get(system, [])
    return next((one for one in points if one["size"] == size), None)


def watchers(curves):
    one = point(curves, "watchers", "ringfence", 10_000)
    what, target = "10 000 watchers", "served"
    if not one:
        return Row(what, target)
    figure = one.get("watch", {})
    served = "failed" not in figure and figure["errors"] == 0 and figure["ops_per_s"] > 0
    return Row(what, target, f"{figure['ops_per_s']:.0f} events a second" if served else "not served", served)


def more_work(curves):
    seconds = 50
    return memory(curves, "work", seconds, "put", f"memory after {seconds * WORK_RATE:_} puts".replace("_", " "), 1 / 5)


def million_keys(curves):
    return memory(curves, "keys", 1_000_000, "mixed", "memory with 1 000 000 keys of 256 B", 1 / 2)


def memory(curves, name, size, workload, what, at_most):
    """What each server has in memory at a point of a curve."""
    pair = [(point(curves, name, system, size) or {}).get(workload, {}) for system in ("ringfence", PEER)]
    target = f"≤ {fraction(at_most)}"
    if not all("resident_mib" in one for one in pair):
        return Row(what, target)
    measured = pair[0]["resident_mib"] / pair[1]["resident_mib"]
    return Row(what, target, f"{measured:.2f}×", measured <= at_most)


def restart(curves):
    figure = (point(curves, "keys", "ringfence", 1_000_000) or {}).get("mixed", {}).get("restart_s")
    what, target = "restart with 1 000 000 keys, until it serves", "≤ 3 s"
    return Row(what, target) if figure is None else Row(what, target, f"{figure:.1f} s", figure <= 3)


def failover(results):
    what, target = "leader killed, default settings, longest without a write", "median ≤ 0.3 s"
    return middle(what, target, waits(results, "default"), 300)


def cut_off(results):
    what, target = "leader cut off by a partition, longest without a write", "median ≤ 1 s"
    return middle(what, target, waits(results, "partition"), 1000)


def lost(results, settings):
    return results.get("failover", {}).get(f"ringfence, {settings}", [])


def waits(results, settings):
    return [one["write_ms"] for one in lost(results, settings)]


def middle(what, target, times, at_most):
    if not times:
        return Row(what, target)
    return Row(what, target, f"{median(times) / 1000:.2f} s of {len(times)}", median(times) <= at_most)


def undisturbed(results):
    what, target = "an hour of full load, false elections", "none"
    found = results.get("undisturbed", {}).get("ringfence, default")
    if not found or found["minutes"] < 60:
        return Row(what, target)
    return Row(what, target, f"{found['elections']} in {found['minutes']} minutes", found["elections"] == 0)


def planned(results):
    what, target = "leader asked to stop, longest without a write", "≤ 50 ms"
    found = lost(results, "asked to stop")
    if not found:
        return Row(what, target)
    most = max(waits(results, "asked to stop"))
    # A file of the measurement's own was synced beside. Servers can make it slow, too, so that it explains a pause, and excuses none.
    rest = max(one["write_ms"] - one.get("write_disk_ms", 0) for one in found)
    beside = "" if rest == most else f", {rest:.0f} but for slow syncs of the disk"
    return Row(what, target, f"{most:.0f} ms of {len(found)}{beside}", most <= 50)


def expiry(results):
    what, target = "100 000 sessions expire together, p99 of others", "< 50 ms"
    storm = results.get("overload", {}).get("expiry-storm")
    if not storm or storm["done"] < 100_000:
        return Row(what, target)
    worst = max(value for figure, value in storm.items() if figure.endswith("_p99_ms"))
    return Row(what, target, f"{worst:.0f} ms", worst < 50 and not storm["broken"])


def snapshots(results):
    what, target = "snapshot while writing, 1 000 000 keys, longer wait of a write", "≤ 10 ms"
    found = results.get("snapshots", {}).get("1000000")
    if not found:
        return Row(what, target)
    longer, failed = found["longer_ms"], found["failed"]
    measured = f"{longer:.1f} ms of {found['times']}" + (f", {failed} failed" if failed else "")
    return Row(what, target, measured, longer <= 10 and not failed)


def sessions(curves):
    what, target = "100 000 sessions of 10 s kept, cores of the whole cluster", "< 1, none lost"
    figure = (point(curves, "sessions", "ringfence", 100_000) or {}).get("hold")
    if not figure:
        return Row(what, target)
    if "failed" in figure:
        return Row(what, target, "failed", False)
    measured = f"{figure['cpu_cores']:.2f}, {figure['errors']} lost"
    return Row(what, target, measured, figure["cpu_cores"] < 1 and figure["errors"] == 0)
