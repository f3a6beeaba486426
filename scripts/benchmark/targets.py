"""What is wanted, and whether it is met. Ratios are of our figure to that of a peer in the same run."""

from collections.abc import Iterator
from statistics import median

from .curves import WORK_RATE
from .rounds import CLIENTS, SAME_WORK_RATE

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
        *many(workloads, "", f", {CLIENTS} clients"),
        *many(workloads, ", 1 connection", f", {CLIENTS} clients on one connection"),
        *alone(results, "put"),
        *by_etcds_client(results["same_client"].get("workloads", {})),
        *by_java_client(results["java_client"]),
        # To take a lock is a write, and to release it another.
        *alone(results, "lock", writes=2),
        watchers(curves),
        *same_work(workloads),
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


def many(workloads, case, clients):
    """What many clients do, on connections of their own or on one."""
    wanted = [
        ("put", "ops_per_s", "put, operations a second", {"at_least": 8}),
        ("put", "p99_ms", "put, p99", {"at_most": 1 / 5}),
        ("lock", "ops_per_s", "lock and release, own locks, pairs a second", {"at_least": 8}),
        ("handoff", "ops_per_s", "one lock, hand-offs a second", {"at_least": 8}),
        ("get", "ops_per_s", "linearizable get, a second", {"at_least": 6}),
        ("stale-get", "ops_per_s", "stale get, a second", {"at_least": 6}),
        ("watch", "ops_per_s", "watch, events a second, 1 writer", {"at_least": 4}),
        ("watch, 64 writers", "ops_per_s", "watch, events a second, 64 writers", {"at_least": 4}),
        ("put", "cpu_us_per_op", "servers' processor time for a put", {"at_most": 1 / 8}),
    ]
    for workload, figure, what, bound in wanted:
        yield ratio(workloads, workload + case, figure, what + clients, **bound)


def by_etcds_client(workloads):
    """Both are asked by etcd's client."""
    for workload, at_least in [("put", 3), ("get", 3), ("lock", 3), ("handoff", 3), ("watch", 2)]:
        yield ratio(workloads, workload, "ops_per_s", f"etcd's client, {workload}, a second", at_least=at_least)
        yield ratio(workloads, workload, "cpu_us_per_op", f"etcd's client, {workload}, servers' processor time", at_most=1 / 3)


def by_java_client(run: dict) -> Iterator[Row]:
    """Compares with ZooKeeper, and large parents and sessions with small ones."""
    wanted = [
        ("ops_per_s", "a second", {"at_least": 4}),
        ("cpu_us_per_op", "servers' processor time", {"at_most": 1 / 4}),
        ("resident_mib", "memory", {"at_most": 1 / 5}),
        ("p99_ms", "p99", {"at_most": 1}),
    ]
    for workload in run.get("workloads", {}):
        for figure, words, bound in wanted:
            what = f"ZooKeeper's client, {workload}, {words}"
            yield ratio(run["workloads"], workload, figure, what, peer="zookeeper", **bound)
    for name, sizes in run.get("sizes", {}).items():
        small, large = sorted(sizes, key=int)
        cost = sizes[large]["cpu_us_per_op"] / sizes[small]["cpu_us_per_op"]
        what = f"{large} {name} against {small}, servers' processor time"
        yield Row(what, "≤ 1", f"{cost:.2f}×", cost <= 1)


def figures(workloads, case, peer=PEER):
    """Ours and the peer's, or None."""
    systems = workloads.get(case, {})
    pair = systems.get("ringfence"), systems.get(peer)
    return pair if all(one and "failed" not in one for one in pair) else None


def ratio(workloads, case, figure, what, at_least=None, at_most=None, peer=PEER):
    target = f"≥ {at_least}×" if at_least else f"≤ {fraction(at_most)}"
    pair = figures(workloads, case, peer)
    if not pair or not pair[1].get(figure):
        return Row(what, target)
    measured = pair[0][figure] / pair[1][figure]
    met = measured >= at_least if at_least else measured <= at_most
    return Row(what, target, f"{measured:.2f}×", met)


def alone(results, workload, writes=1):
    """One client: half of what the peer takes, and no more than three syncs for each write of an operation."""
    case = f"{workload}, 1 client"
    yield ratio(results["workloads"], case, "p50_ms", f"{case}, p50", at_most=1 / 2)
    ours, sync = results["workloads"].get(case, {}).get("ringfence"), results.get("machine", {}).get("sync_ms")
    each = f", each of {writes} writes" if writes > 1 else ""
    what, target = f"{case}, p50{each} against a sync of the disk", "≤ 3×"
    if ours and sync and "failed" not in ours:
        measured = ours["p50_ms"] / writes / sync
        yield Row(what, target, f"{measured:.1f}×", measured <= 3)
    else:
        yield Row(what, target)


def same_work(workloads):
    """What each server has in memory, and what the machine gives for all three: they share the pages of their program."""
    case, what = f"put, {SAME_WORK_RATE}/s", "memory after the same work"
    yield ratio(workloads, case, "resident_mib", what, at_most=1 / 5)
    yield ratio(workloads, case, "proportional_mib", f"{what}, pages that servers share counted once", at_most=1 / 5)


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
