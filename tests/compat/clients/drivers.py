"""Runs one scenario's drivers. A driver is a small program around one client.

It finds the cluster in the RINGFENCE_ variables, reads commands as JSON lines, and exits at the end
of its input. Each command has `do` and `id`; each event has that `id`, `event` and `value`. Times
are milliseconds. A result is "" for success, "timeout", "compacted", or any other error's text.

| do | Fields | Events |
|---|---|---|
| lock | name, ttl, limit of the wait | acquired: the token; lost; ended: the result |
| lead | name, ttl | The same, for each term. It ends at a `finish` without a loss |
| watch | name, after | snapshot: the number of keys; change: [revision, keys]; ended |
| once | name, ttl, skip | acquired: the token, if the job begins; ran: a boolean; ended |
| serve | name, ttl, and see below | In each term: acquired; working; stopped. Then ended |
| reenter | name, ttl | acquired, for a shared lock. At `finish` its work takes that lock again |
| deploy | name, ttl | Campaigns for NAME and NAME-standby. At `finish` it closes and exits |
| batch | name, ttl | acquired; stopping, at `cancel`. At `finish` it writes NAME-cursor; ended |
| hang | name, ttl, limit of the hold | Two jobs want the lock: acquired. At `finish`: working |
| check | | held: the client's local check |
| put | name, value | written: the result of a fenced write |
| write | name, value | written: the result of a plain write. The driver reads on meanwhile |
| delete | name | written: the same for a deletion |
| proclaim | value | proclaimed: the result |
| holders | name | holders: a list of [token, value] |
| status | | status: [the state of a `serve`, its last error or ""] |
| finish | | The work under the lock returns. Until then it runs, even after a loss |
| fail | | The work fails with the application's error, "the job failed" |
| cancel | | The wait or the `once` is abandoned |
| close | | closed |
| count | | threads: the threads or tasks that run beside the driver's loop |

A `lock` with `detached` is never finished, so a driver need not keep a thread for it.

`serve` campaigns as the manual shows, and catches none of its work's errors. `value` is the work:

| value | Work |
|---|---|
| lock, once | Sleeps under NAME-job, whose TTL is `limit` or else `ttl` |
| read | Reads a key again and again, with the timeout `limit` |
| swallow | Sleeps, ignores the term's loss, and goes on as `lock` |
| fail | Fails with the application's error |
| write | Writes NAME-key through the term again and again, and says `working` each time |
| guard | Takes NAME-job without a block or a function, and passes its loss on |
| return | Returns at once |
| abort | Cancels or interrupts a task of its own, and fails with that task's error |
| crash | Panics, or throws what the language doesn't count as an ordinary error |
| sleep | Sleeps for an hour through the term |
| progress, check | Makes that call of the term again and again |
| stall | Asks whether the term is held until it isn't, and then hangs for ever |
| persist | Reads a key every five seconds, ignores errors, and says `working` at each success |

With `on_error` "continue", the campaign keeps going. With "twice", it does so for two errors.
`idle` is the limit on time without progress. With `user` and `password_file`, the campaign has a
client of its own, which gets these as options.

`batch` campaigns without interrupting its work, and `cancel` stops it as a deploy does. The jobs of
`hang` share a thread if the language allows it. After `finish` they block their thread for ever.
"""

import json
import queue
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from testbed import PATIENCE_S, Failed, same, until
from testbed.members import Members

# No lease of this length runs out, so only the client can remove such a claim.
LONG_TTL = 1_800_000
# Starting programs keep the processors busy, which would starve the leases of running scenarios.
STARTING = threading.Lock()


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number % 128 + 128]) + varint(number // 128)


class Driver:
    """A job's lock is named after the client and the job, so that all clients share one cluster."""

    def __init__(
        self, client: str, command: list[str], members: Members, variables: dict[str, str]
    ) -> None:
        self.client, self.members = client, members
        self.tokens: dict[str, int] = {}
        self.may_exit = False
        self.sending = threading.Lock()
        self.queues: dict[tuple[str, str], queue.Queue[Any]] = {}
        # The time of each event, by `time.monotonic`.
        self.arrivals: dict[tuple[str, str], list[float]] = {}
        self.log = (members.directory / f"{client}.log").open("a", buffering=1)
        self.process = subprocess.Popen(
            command,
            env=members.environment | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self.log,
            text=True,
        )
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            self.log.write(line)
            event = json.loads(line)
            self.arrivals.setdefault((event["id"], event["event"]), []).append(time.monotonic())
            self.events(event["id"], event["event"]).put(event["value"])

    def stop(self, failures: dict[str, str]) -> None:
        code = self.process.poll()
        self.process.kill()
        self.process.wait()
        self.reader.join()
        self.log.close()
        if code is not None and not self.may_exit:
            failures[self.client] = f"exited with {code}:\n{self.output()[-3000:]}"

    def output(self) -> str:
        """Returns the commands, the events, and the client's own log."""
        return Path(self.log.name).read_text(encoding="utf-8")

    def name(self, job: str) -> str:
        return f"{self.client}-{job}"

    def events(self, job: str, event: str) -> queue.Queue[Any]:
        return self.queues.setdefault((job, event), queue.Queue())

    def count(self, job: str, *events: str) -> int:
        """Counts the events that no `expect` has taken."""
        return sum(self.events(job, event).qsize() for event in events)

    def send(self, do: str, job: str = "", **fields: object) -> None:
        line = json.dumps({"do": do, "id": job, "name": self.name(job), "ttl": LONG_TTL, **fields})
        with self.sending:
            self.log.write(line + "\n")
            print(line, file=self.process.stdin, flush=True)

    def expect(self, job: str, event: str) -> Any:
        # The driver on etcd's client is meant to fail, so a short wait can do no harm.
        for _ in range(5 if (self.client, event) == ("etcd", "lost") else PATIENCE_S):
            is_over = not self.reader.is_alive() or not self.events(job, "ended").empty()
            try:
                return self.events(job, event).get(timeout=1)
            except queue.Empty:
                if is_over:
                    break
        raise Failed(
            f"`{job}` never reported `{event}`; results: {list(self.events(job, 'ended').queue)}"
        )

    def expect_none(self, job: str, event: str) -> None:
        same(f"the events `{event}` of `{job}`", list(self.events(job, event).queue), [])

    def hold(self, *jobs: str, ttl: int = LONG_TTL) -> None:
        """Takes locks. The job `lead` wins an election instead."""
        for job in jobs:
            self.send("lead" if job == "lead" else "lock", job, ttl=ttl)
            self.tokens[job] = self.expect(job, "acquired")

    def wait_behind_operator(self, job: str) -> None:
        self.members.take(self.name(job))
        self.send("lead" if job == "lead" else "lock", job)
        self.tokens[job] = until(f"`{job}` waits", lambda: self.awaited_token(job))

    def awaited_token(self, job: str) -> int | None:
        """A client gives up a first claim whose answer is slow, so not every waiter is awaited."""
        for claim in self.members.api("GET", f"locks/{self.name(job)}")["waiters"]:
            # A LockAcquireRequest begins with the name and the session.
            request = self.name(job).encode() + b"\x10" + varint(int(claim["session"], 16))
            if request in self.members.proxy.heard:
                return int(claim["token"])
        return None

    def check(self, job: str) -> bool:
        self.send("check", job)
        return bool(self.expect(job, "held"))

    def put(self, job: str, key: str, value: str = "") -> str:
        self.send("put", job, name=key, value=value)
        return str(self.expect(job, "written"))

    def write(self, job: str, value: str = "") -> str:
        """Makes a plain write of the job's key."""
        self.send("write", job, value=value)
        return str(self.expect(job, "written"))

    def version(self, job: str) -> int:
        """Returns the version of the job's key, or 0 if it doesn't exist."""
        found = self.members.api("GET", f"kv?prefix={self.name(job)}")["keys"]
        return sum(key["version"] for key in found if key["key"] == self.name(job))

    def status(self, job: str) -> tuple[str, str]:
        """Unlike `expect`, this also serves a campaign that has ended."""
        self.send("status", job)
        state, last_error = self.events(job, "status").get(timeout=PATIENCE_S)
        return state, last_error

    def has_logged(self, *words: str) -> bool:
        """The log's other lines are commands and events, in JSON."""
        lines = [line for line in self.output().splitlines() if not line.startswith("{")]
        return any(all(word in line for word in words) for line in lines)

    def threads(self) -> int:
        self.send("count")
        return int(self.expect("", "threads"))

    def claims(self, job: str) -> list[int]:
        return self.members.queue(self.name(job))

    def until_claims(self, job: str, count: int) -> None:
        until(f"`{job}` has {count} claims", lambda: len(self.claims(job)) == count)

    def still_holds(self, *jobs: str) -> None:
        for job in jobs:
            self.expect_none(job, "lost")
            same(f"the owner of `{job}`", self.claims(job)[:1], [self.tokens[job]])
            same(f"the check of `{job}`", self.check(job), True)

    def loses(self, *jobs: str) -> None:
        for job in jobs:
            self.expect(job, "lost")
            same(f"the check of the lost `{job}`", self.check(job), False)


class Stage:
    """One scenario's cluster and drivers. A client that fails leaves, and the others go on."""

    def __init__(
        self, directory: Path, commands: dict[str, list[str]], cleanups: ExitStack
    ) -> None:
        self.directory, self.commands, self.cleanups = directory, commands, cleanups
        self.drivers: list[Driver] = []
        self.failures: dict[str, str] = {}

    def cluster(self, count: int = 1) -> Members:
        return Members(self.directory, count, self.cleanups)

    def connect(self, members: Members, **variables: str) -> None:
        variables.setdefault("RINGFENCE_ENDPOINTS", ",".join(members.proxy.addresses))
        variables["GORACE"] = "halt_on_error=1"
        with STARTING:
            for client, command in self.commands.items():
                self.drivers.append(Driver(client, command, members, variables))
                self.cleanups.callback(self.drivers[-1].stop, self.failures)
            self.each(Driver.threads)

    def begin(self, count: int = 1) -> Members:
        members = self.cluster(count)
        members.start()
        self.connect(members)
        return members

    def each(self, step: Callable[[Driver], object]) -> None:
        """Runs a step for all clients at once. As a decorator, it runs the function at once too."""
        with ThreadPoolExecutor(len(self.commands)) as pool:
            outcomes = {driver: pool.submit(step, driver) for driver in self.drivers}
        for driver, outcome in outcomes.items():
            if error := outcome.exception():
                self.failures[driver.client] = f"line {step.__code__.co_firstlineno}: {error!r}"
                if driver in self.drivers:  # Two steps may run at once.
                    self.drivers.remove(driver)
