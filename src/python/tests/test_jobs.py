"""Compares Python's and Node's jobs with the tables that all languages share."""

import re
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

import ringfence
from support import LONG_TTL, NODE_APPLICATION, claims, needs_node, revoke, succeeds, until

TABLES = Path(__file__).parents[3] / "tests/data/jobs"
FORMS = {"minute": "%FT%H:%M", "hour": "%FT%H", "day": "%F", "week": "%G-W%V", "month": "%Y-%m"}
PROGRAMS = {
    "threads": [sys.executable, Path(__file__).with_name("ends.py"), "threads"],
    "asyncio": [sys.executable, Path(__file__).with_name("ends.py"), "asyncio"],
    "node": ["node", NODE_APPLICATION / "ends.mjs"],
}
# A thread can't be cancelled. No signal unwinds Node's work, and Ctrl-C cancels asyncio's.
IMPOSSIBLE = {
    "threads": {"cancelled"},
    "asyncio": {"interrupted"},
    "node": {"terminated", "interrupted"},
}


def rows(table):
    lines = (TABLES / table).read_text().splitlines()
    return [line.split("\t") for line in lines if not line.startswith("#")]


def ends():
    titles, *others = rows("ends.tsv")
    for language in PROGRAMS:
        for row in (dict(zip(titles, row, strict=True)) for row in others):
            for kind in ["once", "block", "term"]:
                if row[kind] != "-" and row["end"] not in IMPOSSIBLE[language]:
                    marks = [needs_node] if language == "node" else []
                    yield pytest.param(language, kind, row["end"], row[kind], marks=marks)


@pytest.mark.parametrize(("language", "kind", "end", "expected"), list(ends()))
def test_the_history_tells_how_a_job_ended(
    cluster, client, name, start, language, kind, end, expected
):
    token = int(start(*PROGRAMS[language], name, kind, end).until("token"))
    if end == "revoked":
        revoke(cluster, name, token)
    if end == "handed over":
        with next(terms := client.election(name).lead(priority=1, ttl=LONG_TTL)):
            terms.close()
    until(lambda: token not in claims(client, name))

    def ended():
        [history] = cluster.ask("lock", "history", name)
        return [hold for hold in history["holds"] if hold["token"] == token and hold["ended"]]

    [hold] = until(ended)
    assert ("lost" if hold["lost"] else hold["outcome"] or "released") == expected


def suffix(instant, zone, period):
    local = instant.astimezone(ZoneInfo(zone))
    is_repeated = local.fold and period in ("minute", "hour")
    return local.strftime(FORMS[period] + "%z" * is_repeated)


@pytest.mark.parametrize("language", ["threads", pytest.param("node", marks=needs_node)])
def test_a_period_names_the_run_and_limits_its_record(cluster, client, name, start, language):
    """A test can't set the clock, so the table only vouches for `suffix`."""
    cases = {}
    for instant, zone, period, expected, days in rows("periods.tsv"):
        assert suffix(datetime.fromisoformat(instant), zone, period) == expected
        cases[f"{name}-{zone}-{period}:", zone, period] = timedelta(days=int(days))

    before = datetime.now(UTC)
    if language == "node":
        code = f"""
            const client = new (require("ringfence").Client)();
            for (const [name, zone, per] of {[list(case) for case in cases]})
                client.once(name, {{ per, zone }}, () => {{}});
        """
        succeeds(start("env", "--chdir", NODE_APPLICATION, "node", "-e", code))
    else:
        for job, zone, period in cases:
            assert client.once(job, lambda: None, per=period, zone=zone)
    minutes = range((datetime.now(UTC) - before) // timedelta(minutes=1) + 2)

    sessions = cluster.ask("session", "list")
    ttls = {one["session"]: timedelta(milliseconds=one["ttl_ms"]) for one in sessions}
    for (job, zone, period), kept in cases.items():
        [mark] = client.kv.list(job, claims=False)
        names = [f"{job}/{suffix(before + timedelta(minutes=n), zone, period)}" for n in minutes]
        run = mark.key.decode().removesuffix("~once")
        assert run in names
        assert ttls[mark.session] == kept
        assert not client.once(run, pytest.fail)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"per": "daily"}, '"daily" is no period'),
        ({"per": "day", "zone": "Europe/Berln"}, '"Europe/Berln" is no known time zone'),
        ({"zone": "UTC"}, "a zone needs a period"),
    ],
)
def test_a_wrong_period_is_refused(client, name, options, message):
    with pytest.raises(ringfence.InvalidArgumentError, match=re.escape(message)):
        client.once(name, pytest.fail, **options)


def test_a_period_follows_a_change_of_the_local_zone(client, name, monkeypatch):
    """These two zones are 26 hours apart, so they never share a date."""
    for zone in "Etc/GMT+12", "Etc/GMT-14":
        monkeypatch.setenv("TZ", zone)
        assert client.once(name, lambda: None, per="day")
