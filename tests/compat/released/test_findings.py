"""Tests the list of intended breaks, and the reading of the tools' reports. `run` runs this."""

from __future__ import annotations

import json
import unittest

import intended
import reports
from intended import Break
from reports import Report
from testbed import Failed

CHECKS = ["go", "java"]
ENTRY = "check: go\nfinding: - Lock: removed\nreason: Nobody could call it.\n"
BREAK = Break("go", "- Lock: removed", "Nobody could call it.")


class IntendedBreaks(unittest.TestCase):
    def test_an_entry_has_three_lines(self) -> None:
        self.assertEqual(intended.parse(f"# A comment.\n\n{ENTRY}\n{ENTRY}", CHECKS), [BREAK] * 2)

    def test_a_malformed_entry_is_refused(self) -> None:
        for text in (
            ENTRY.replace("go", "cobol"),
            ENTRY.replace("Nobody could call it.", ""),
            ENTRY.replace("reason: Nobody could call it.\n", ""),
            ENTRY.replace("finding: - Lock: removed\n", ""),
        ):
            self.assertRaises(Failed, intended.parse, text, CHECKS)

    def test_an_entry_excuses_only_its_own_finding(self) -> None:
        others = ["- Lock: removed too", "- Kv: removed"]
        self.assertEqual(intended.problems("go", [BREAK.finding, *others], [BREAK]), others)

    def test_an_entry_concerns_only_its_own_check(self) -> None:
        self.assertEqual(intended.problems("java", [BREAK.finding], [BREAK]), [BREAK.finding])
        self.assertEqual(intended.problems("java", [], [BREAK]), [])

    def test_an_entry_without_a_finding_fails(self) -> None:
        [problem] = intended.problems("go", [], [BREAK])
        self.assertIn(f"is gone: {BREAK.finding}", problem)

    def test_emptying_keeps_only_the_head(self) -> None:
        self.assertEqual(intended.without_entries(f"# Head\n#\n\n# Note\n{ENTRY}"), "# Head\n#\n")


class Reports(unittest.TestCase):
    def test_buf(self) -> None:
        gone = {"path": "a.proto", "start_line": 7, "type": "FIELD_NO_DELETE", "message": "Gone."}
        line = json.dumps(gone)
        self.assertEqual(reports.buf(Report("buf", 100, line)), ["a.proto: Gone."])
        uncompiled = json.dumps(gone | {"type": "COMPILE"})
        for code, said in ((1, line), (100, ""), (100, "panic"), (100, f"{line}\n{uncompiled}")):
            self.assertRaises(Failed, reports.buf, Report("buf", code, said))

    def test_tsc(self) -> None:
        lines = {("index.ts", 3)}
        error = "index.ts(3,9): error TS2322: Unfit.\n  Because.\n"
        self.assertEqual(reports.tsc(Report("tsc", 2, error), lines), {("index.ts", 3): "Unfit."})
        for code, said in (
            (2, ""),
            (-9, error),
            (2, f"{error}index.ts(1,9): error TS2307: Cannot find module.\n"),
            (2, f"{error}error TS2688: Cannot find type definition file.\n"),
        ):
            self.assertRaises(Failed, reports.tsc, Report("tsc", code, said), lines)

    def test_japicmp(self) -> None:
        changes = ["ringfence.Kv.put(byte[],long):METHOD_REMOVED", "ringfence.View:CLASS_REMOVED"]
        verdict = f"{reports.JAPICMP_VERDICT}{','.join(changes)}\n"
        self.assertEqual(reports.japicmp(Report("japicmp", 1, "", verdict)), changes)
        for code, said in (
            (1, "E: Could not load a class"),
            (-9, verdict),
            (1, verdict[:-9] + "?"),
        ):
            self.assertRaises(Failed, reports.japicmp, Report("japicmp", code, "", said))


if __name__ == "__main__":
    unittest.main()
