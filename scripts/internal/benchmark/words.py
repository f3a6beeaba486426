"""What is said beside the charts, on the page and in the document."""

import statistics

from .curves import STEADY_RATE
from .rounds import CLIENTS
from .spread import beats
from .systems import TITLES
from .table import COLUMNS, ratios
from .targets import judge


def machine(results: dict) -> str:
    m = results.get("machine", {})
    if not m:
        return "The machine isn't known."
    return (
        f"{m['processor']}, {m['cores']} processors, {m['memory_gib']} GiB of memory, {m['system']}, {m['file_system']}. A write of 512 bytes and its sync take "
        f"{m['sync_ms']} ms.{host(results)}"
    )


def host(results):
    """What a virtual machine lost while it was measured: to its neighbours, or as it was woken."""
    said = []
    for name in results.get("versions", {}):
        # Not there: the system doesn't know the workload, came to no result, or was measured before this was.
        parts = [systems[name]["stolen"] for systems in results["workloads"].values() if "stolen" in systems.get(name, {})]
        said += [f"{statistics.median(parts):.0%} with {TITLES[name]}"] if any(parts) else []
    return f" CPU steal was {', '.join(said)} (medians)." if said else ""


def systems(results):
    return ", ".join(f"{TITLES[name]} {version}" for name, version in results.get("versions", {}).items())


def timing(settings: dict) -> str:
    many = "one round" if settings["rounds"] == 1 else f"{settings['rounds']} rounds"
    return f"Each system ran {many} of {settings['seconds']} s."


def server(settings: dict) -> str:
    """Says how Ringfence's server was built and run. Older files have only `shipped`."""
    command = settings.get("built_by") or (settings.get("shipped") and "scripts/release --profile-guided")
    text = f"Ringfence is built by `{command}`." if command else "The run didn't record how Ringfence was built."
    if workers := settings.get("workers"):
        text += (
            f" Unless stated, each of its members has {workers} worker thread{'s' if workers > 1 else ''}."
            " By default it has one fewer than the CPUs, up to 7. The peers use all CPUs."
        )
    return text


def rounds(results: dict) -> str:
    """How often it was measured, and what counts."""
    s = results.get("settings", {})
    if not s or not results["workloads"]:
        return ""
    times = {figures["rounds"] for by_system in results["workloads"].values() for figures in by_system.values() if "rounds" in figures} or {s["rounds"]}
    warmup_s = results["run"].get("zookeeper_warmup_s")
    warm = f" ZooKeeper first warms up for at least {warmup_s} s." if warmup_s else ""
    if times == {1}:
        return f"Figures are of one round of {s['seconds']} s, so small differences are noise.{warm}"
    many = f"{min(times)} to {max(times)}" if len(times) > 1 else str(*times)
    text = f"Figures are medians of {many} rounds of {s['seconds']} s each."
    if results["run"]:
        return text + (warm or " ZooKeeper first runs one round that doesn't count.")
    return text


def method(results: dict) -> list[str]:
    """How it was measured, a few sentences for each point."""
    points = [
        f"{systems(results)}. {server(results.get('settings', {}))}",
        machine(results),
        results.get("note", ""),
        "One system is under load at a time, and syncs every write. CPU time and memory are "
        "totals of its three servers. ZooKeeper's memory isn't compared, because it follows the "
        "heap that its JVM may use, here the start script's 1000 MB.",
        "The clients share the servers' CPUs, and send one request at a time. Unless stated, they "
        f"are in Rust, there are {CLIENTS} with a connection each, and 1000 keys with 256-byte values.",
        "ZooKeeper's `get` is `sync` plus a read, which isn't promised to be linearizable. Its "
        "locks use the usual recipe, and its automatic renewals can't be measured. Its events carry "
        "no value: its Rust client reads the changed node, and its Java client doesn't.",
        "etcd has no semaphores." if any("semaphore" in case for case in results["workloads"]) else "",
        "Ringfence replicates renewals, and [batches them](limits.md#renewals). In etcd only the "
        "leader sees them, so a single one is faster there.",
    ]
    return [point for point in points if point]


def missing(results: dict) -> list[str]:
    """A line for each part of a full run that is incomplete."""
    return [f"`{name}`: {why}" for name, why in results["run"].get("missing", {}).items()]


def errors(results: dict) -> list[str]:
    """A line for each case in which operations failed."""
    cases = [*results["workloads"].items(), *results["same_client"].get("workloads", {}).items()]
    cases += [(f"{case}, several workers", of) for case, of in results["several_workers"].get("workloads", {}).items()]
    for name, run in results["repeats"].items():
        cases += [(f"{case}, {name} run", of) for case, of in run["workloads"].items()]
    cases += [(f"{name}, {row}", systems) for name, setting in results["distance"].items() for row, systems in setting["rows"].items()]
    if results["leases"]:
        cases.append(("leases", results["leases"]["rows"]["holder"]))
    for curve in results["curves"].values():
        for name, points in curve["systems"].items():
            cases += [(f"{one}, {point['size']} {curve['axis']}", {name: point[one]}) for point in points for one in curve["workloads"]]
    return [
        f"{TITLES[name]}, {case}: {of[key]} failed {what}"
        for case, systems in cases
        for name, of in systems.items()
        for key, what in [("errors", "operations"), ("failed_rounds", "rounds")]
        if of.get(key)
    ]


def steady():
    return f"{STEADY_RATE} puts of 256 bytes a second, on 1000 keys, Ringfence alone."


def workload_rows(results):
    """Cells of the table of all workloads: case, system, figures, and the ratio of ours to each peer."""
    for case, by_system in results["workloads"].items():
        ours = by_system.get("ringfence", {"failed": ""})
        for name, figures in by_system.items():
            if "failed" in figures:
                yield [case, TITLES[name], *["no result"] * len(COLUMNS), "–"]
                continue
            yield [case, TITLES[name], *[f"{figures[f]:.{places}f}" if f in figures else "–" for _, f, _, places in COLUMNS], str(figures["errors"])]
            if name != "ringfence" and "failed" not in ours:
                of = ratios(ours, figures)
                cells = ["–" if of[f] is None else f"{of[f]:.2f}×" for _, f, _, _ in COLUMNS]
                yield [case, f"Ringfence to {TITLES[name]}", *cells, ""]


WORKLOAD_HEAD = ["workload", "system", *[title for title, _, _, _ in COLUMNS], "failed"]
TARGET_HEAD = ["what", "target", "measured", "met?"]


def target_rows(results):
    for row in judge(results):
        yield [row.what, row.target, row.measured, row.verdict()]


def lost(results):
    """Where a peer is better than we are, each in a few words."""
    for case, by_system in results["workloads"].items():
        ours = by_system.get("ringfence", {"failed": ""})
        for name, theirs in by_system.items():
            if name == "ringfence" or "failed" in ours or "failed" in theirs:
                continue
            worse = [title for title, figure, _, _ in COLUMNS if beats(theirs, ours, figure)]
            if worse:
                yield f"{case}: {TITLES[name]} is better in {', '.join(worse)}"
