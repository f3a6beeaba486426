"""Tests the benchmark's delays, verdicts and page. `scripts/test --step bench` runs them."""

import json
import os
import random
import subprocess
import tempfile
import threading
import unittest
from functools import partial
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from testbed import Failed

from . import (
    comparison,
    distance_targets,
    failover_report,
    last_release,
    leases,
    page,
    parts,
    publish,
    repeats,
    results,
    spread,
    storm,
    turns,
    words,
)
from .measuring import NoResult
from .systems.setting import SETTINGS, Setting, delay_program

ROOT = Path(__file__).resolve().parents[3]


def figures(p50_ms: float, p99_ms: float, ops_per_s: float = 180) -> dict[str, float]:
    counts = {"ops": 1000, "errors": 0, "stolen": 0}
    return {"p50_ms": p50_ms, "p99_ms": p99_ms, "ops_per_s": ops_per_s, **counts}


def rates(*rounds: float) -> spread.Figures:
    return spread.of_rounds([figures(1, 2, rate) for rate in rounds])


def shown(key: str, *systems: spread.Figures) -> str:
    return " | ".join(spread.cells(systems, key)).replace(spread.ABSENT, "-")


def in_regions(**rows: dict[str, Any]) -> dict[str, Any]:
    setting = {"round_trip_ms": 30, "sync_ms": 1, "latency": [3, 2], "loops": [1, 3], "rows": rows}
    return {part: {} for part in results.PARTS} | {"distance": {"regions": setting}}


class Fairness(unittest.TestCase):
    def test_a_win_is_bold_and_every_figure_has_its_range(self) -> None:
        found = shown(spread.RATE, rates(210, 190, 200), rates(90, 100, 140), {})
        self.assertEqual(found, "**200** (190-210) | 100 (90-140) | -")
        self.assertEqual(shown(spread.P50, figures(2, 9), figures(1, 9)), "2 | **1**")

    def test_close_medians_tie(self) -> None:
        ours, theirs, last = (figures(1, 2, rate) for rate in (3532, 3517, 900))
        self.assertEqual(shown(spread.RATE, ours, theirs, last), "≈ 3532 | ≈ 3517 | 900")
        self.assertEqual(comparison.ratio({"ringfence": ours, "etcd": theirs}, "etcd"), "tie")

    def test_a_standstill_shows_in_the_summary(self) -> None:
        found = comparison.ratio({"ringfence": rates(0, 0), "etcd": rates(9, 9)}, "etcd")
        self.assertEqual(found, "0.00\N{MULTIPLICATION SIGN}")

    def test_the_worst_of_the_repeated_runs_counts(self) -> None:
        def run(*ours: float) -> dict[str, Any]:
            return {"workloads": {"put": {"ringfence": rates(*ours), "etcd": rates(99, 101)}}}

        later = {"second": run(149, 151), "third": run(299, 301)}
        _, rows = repeats.table({"same_client": run(199, 201), "repeats": later})
        multiples = [f"{one}\N{MULTIPLICATION SIGN}" for one in (2.0, 1.5, 3.0, 1.5)]
        self.assertEqual(rows, [["put", *multiples]])

    def test_overlapping_rounds_tie(self) -> None:
        found = shown(spread.RATE, rates(130, 200, 210), rates(90, 100, 140))
        self.assertEqual(found, "≈ 200 (130-210) | ≈ 100 (90-140)")

    def test_a_single_round_proves_nothing_and_a_failed_one_is_listed(self) -> None:
        lucky = spread.of_rounds([figures(1, 2, 900), {"failed": "planned"}])
        self.assertEqual(shown(spread.RATE, lucky, rates(90, 110)), "900 | 100 (90-110)")
        listed = words.errors(in_regions(put={"etcd": lucky}))
        self.assertEqual(listed, ["etcd, regions, put: 1 failed rounds"])

    def test_a_p99_needs_enough_samples_in_every_round(self) -> None:
        few = spread.of_rounds([figures(1, 9), figures(1, 9) | {"ops": 999}, figures(1, 9)])
        uncounted = {spread.P99: 9}
        self.assertEqual(shown(spread.P99, figures(1, 2), few, uncounted), "2 | - | -")

    def test_bytes_written_and_a_jvms_memory_are_left_out(self) -> None:
        saved = {"disk_bytes_per_op": 1, "resident_mib": 2, "ops": 3}
        found = results.comparable({"etcd": saved, "zookeeper": [saved]})
        self.assertEqual(found, {"etcd": {"resident_mib": 2, "ops": 3}, "zookeeper": [{"ops": 3}]})

    def test_a_loss_in_the_set_up_is_no_loss_in_a_failover(self) -> None:
        def lost_in(when: str) -> dict[str, Any]:
            losses = {"locks_lost_by_client": 7, "locks_lost_by_cluster": 0, "watches_wrong": 0}
            report = {
                "scale": 0.1,
                "finished": True,
                "faults": {"kill 1": {"caught_up_s": 2, "survivors_cpu_s": 3}},
                "losses": {"etcd": losses},
                "failures": [f"{when}: etcd: locks_lost_by_client is 7"],
            }
            return storm.figures(json.dumps([report]))

        self.assertRaises(Failed, lost_in, "the set-up")
        run = lost_in("kill 1")
        wanted = ["etcd", "2000 / 1000 / 100k", "1", "7", "0", "2", "3"]
        self.assertEqual(list(storm.rows({"etcd": run})), [wanted])
        older = {key: value for key, value in run.items() if key != "scale"}
        self.assertEqual(list(storm.rows({"etcd": older})), [])

    def test_each_figure_of_a_lease_has_its_own_winner(self) -> None:
        def summed_up(holder: float, single: float) -> dict[str, spread.Figures]:
            one = figures(1, 2) | {"holder": holder, "single": single, "in_turn": 20}
            return {row: leases.summed_up([one, {"failed": "x"}, one], row) for row in leases.ROWS}

        ours, etcd = summed_up(30, 4), summed_up(60, 1)
        rows = {row: {"ringfence": ours[row], "etcd": etcd[row]} for row in leases.ROWS}
        *_, table = leases.table({"rounds": 3, "built_by": None, "rows": rows})
        found = [[cell.split(" (")[0] for cell in row[1:]] for row in table]
        self.assertEqual(found, [["**30**", "60"], ["4", "**1**"], ["≈ 20", "≈ 20"]])

    def test_kills_and_partitions_have_their_own_columns(self) -> None:
        waits = {"etcd, partition, tight": 3, "etcd, tight": 2, "etcd, default": 1}
        head, rows = failover_report.table({name: [{"write_ms": ms}] for name, ms in waits.items()})
        wanted = [["Killed", "Cut off"], ["1, n = 1", spread.ABSENT], ["2, n = 1", "3, n = 1"]]
        self.assertEqual([row[3:-1] for row in [head, *rows]], wanted)

    def test_a_takeover_is_no_pause_of_writes(self) -> None:
        both = {"etcd, default": [{"write_ms": 1.0}], "etcd, holder": [{"takeover_ms": 2.0}]}
        self.assertEqual([row[3] for row in failover_report.table(both)[1]], ["1, n = 1"])
        self.assertEqual(failover_report.takeovers(both), [["etcd", "2, n = 1"]])

    def test_each_kind_of_caller_has_its_own_pause_and_failed_calls(self) -> None:
        same = [{"write_ms": 1.0, "plain_ms": 2, "failed_calls": 3}] * 2
        own = [{"write_ms": 4.0, "failed_calls": 5}]
        head, rows = failover_report.table(
            {"ringfence, frozen, etcd's client": same, "ringfence, frozen": own}
        )
        self.assertEqual(head[3:], ["Frozen", "Failed calls"])
        wanted = [("Plain", "2", "6"), ("Repeating", "1", spread.ABSENT), ("Own client", "4", "5")]
        self.assertEqual([(row[0], row[3][0], row[4]) for row in rows], wanted)


class Benchmark(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.addCleanup(os.chdir, ROOT)
        os.chdir(directory.name)
        delay_program.cache_clear()

    def test_a_measurement_rebuilds_only_this_trees_example(self) -> None:
        script = """source "$0"; binaries=own profile=dev; cargo() { echo built; }
                    RINGFENCE_BINARIES=$PWD/$1 find_example load"""
        for directory, wanted in ("own", "built\n"), ("given", ""):
            Path(directory, "examples").mkdir(parents=True)
            Path(directory, "examples/load").touch(0o755)
            programs = f"{ROOT}/scripts/internal/benchmark/programs.sh"
            command = ["bash", "-ec", script, programs, directory]
            self.assertEqual(subprocess.check_output(command, text=True), wanted)

    def test_delays_are_never_shorter_than_stated(self) -> None:
        self.assertGreaterEqual(SETTINGS["zones"].measured_round_trip_ms(), 2)
        self.assertGreaterEqual(SETTINGS["zones"].measured_sync_ms(), 2)

    def test_the_proxy_delivers_more_than_it_queues_and_then_the_end(self) -> None:
        sent = random.Random(1).randbytes(24 << 20)
        with Setting("far", round_trip_ms=400).connection() as (near, far):

            def send() -> None:
                with near:
                    near.sendall(sent)

            threading.Thread(target=send).start()
            far.settimeout(120)
            with far.makefile("rb") as received:
                self.assertTrue(received.read() == sent)

    def test_latencies_rates_and_failures_are_judged(self) -> None:
        measured = in_regions(
            put={"ringfence": figures(36, 79), "etcd": figures(65, 78)},
            handoff={"ringfence": figures(1, 1, 23), "etcd": figures(1, 1, 6)},
            puts={"ringfence": figures(1, 1, 1600), "etcd": figures(1, 1, 1000)},
            large={"ringfence": figures(1, 1, 200) | {"errors": 1}, "etcd": figures(1, 1, 100)},
            get={"ringfence": figures(31, 33)},
        )
        verdicts = [met for *_, met in distance_targets.judge(measured)]
        self.assertEqual(verdicts, [True, False, False, True, False, None, None])

    def test_the_page_has_the_floor_and_a_plot_but_no_error_text(self) -> None:
        error = "etcd put: grpc request error: code 14"
        measured = in_regions(put={"ringfence": figures(66, 69), "etcd": {"failed": error}})
        measured["run"] = {"missing": {"setting-regions": error, "growth-keys": "failed: grpc"}}
        publish.publish(measured)
        document = publish.DOCUMENT.read_text()
        self.assertIn("floor 31 ms | p50, ms | 66 | \N{EN DASH} |", document)
        self.assertIn("etcd didn't finish a run of `put`", document)
        self.assertNotIn("grpc", document + publish.FIGURES.read_text())
        plot = ElementTree.parse(publish.PICTURES / "latency.svg").getroot()
        self.assertIn("66 / 69", plot.itertext())

    def test_the_published_figures_give_the_published_page(self) -> None:
        measured = results.joined([ROOT / publish.FIGURES])
        publish.publish(measured)
        self.assertEqual(publish.DOCUMENT.read_text(), (ROOT / publish.DOCUMENT).read_text())
        self.assertIn("<svg", page.html(measured))

    def test_the_readme_has_the_lowest_ratios_to_etcd(self) -> None:
        _, rows = repeats.table(results.joined([ROOT / publish.FIGURES]))
        section = (ROOT / "README.md").read_text().partition("| Workload | etcd")[2]
        lines = section.partition("\n\n")[0].splitlines()[2:]
        self.assertEqual([line.split(" | ")[1] for line in lines], [row[-1] for row in rows])

    def test_sides_alternate_and_go_on_after_a_turn_without_a_result(self) -> None:
        order = []

        def turn(side: str, number: int) -> turns.Figures:
            order.append(side)
            if (side, number) == ("b", 2):
                raise NoResult("planned")
            return figures(number, 9)

        found = turns.take({"put": {side: partial(turn, side) for side in "ab"}}, 3)
        self.assertEqual("".join(order), "abbaab")
        self.assertEqual(found["put"]["b"], [figures(1, 9), {"failed": "planned"}, figures(3, 9)])

    def test_a_part_that_fails_keeps_its_figures_and_stays_missing(self) -> None:
        def part(measured: parts.Results, save: parts.Save) -> None:
            save({"workloads": measured})
            parts.require_all(measured)

        both = {
            "bad": partial(part, {"put": {"etcd": {"failed": "planned"}}}),
            "good": partial(part, {"get": {"etcd": figures(1, 2)}}),
        }
        found = in_regions() | {"run": {"missing": dict.fromkeys(both, "not yet"), "took_s": {}}}
        self.assertFalse(parts.measure(both, found, Path("saved.json")))
        saved = results.read("saved.json")
        self.assertEqual(list(saved["workloads"]), ["put", "get"])
        self.assertEqual(saved["run"]["missing"], {"bad": "failed: planned"})

    def test_a_loss_against_the_last_release_shows_through_noise(self) -> None:
        new: list[turns.Figures] = [figures(2, 3, rate) for rate in (90, 900, 550)]
        old = [figures(1, 3, rate) for rate in (7, 100, 1000, 500)]
        sides = {"ringfence": [{"failed": "planned"}, *new], last_release.NAME: old}
        wanted = ["0.90", "2.00", "1.00", "no result", "2 of 3", "0 / 0"]
        self.assertEqual(last_release.cells(sides), wanted)
