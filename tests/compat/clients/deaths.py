"""Members die one after another, while the clients wait, watch and write. No client may notice."""

import os
import random
import statistics
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext

from drivers import Driver, Stage
from frozen import YOUNG_S
from scenarios import BOTH
from testbed import Failed, same, until
from victims import DEATHS, Victims

# Every client watches this prefix, and writes a key of its own below it.
NEWS = "news/"
# A busy machine can stop a cluster with default timeouts for longer than the default TTL.
TTL = 60_000


class Trial:
    def __init__(self, stage: Stage) -> None:
        self.stage, self.members = stage, stage.cluster(3)
        self.victims = Victims(self.members, stage.cleanups)
        self.members.proxy.addresses = self.members.endpoints.split(",")  # Clients go directly.
        self.members.flags = []
        self.writes: Counter[str] = Counter()
        self.revisions: dict[str, list[int]] = defaultdict(list)
        # Each death, and its delays by the client and the kind.
        self.deaths: list[tuple[str, dict[tuple[str, str], float]]] = []
        self.seconds: dict[tuple[str, str], float] = {}

    def begin(self, one: Driver) -> None:
        one.hold("held", ttl=TTL)
        one.send("watch", "news", name=NEWS)
        same("the snapshot's keys", one.expect("news", "snapshot"), 0)

    def write(self, one: Driver) -> float:
        """Returns how long the write took."""
        begun = time.monotonic()
        one.send("write", "key", name=NEWS + one.client, value="")
        same("the write's error", one.expect("key", "written"), "")
        self.writes[one.client] += 1
        return time.monotonic() - begun

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Each client writes throughout, and must finish its last write before this ends."""
        is_over = threading.Event()

        def keep_writing(one: Driver) -> None:
            longest = self.write(one)
            while not is_over.wait(0.02):
                longest = max(longest, self.write(one))
            self.seconds[one.client, "write"] = longest

        with ThreadPoolExecutor() as pool:
            writers = pool.submit(self.stage.each, keep_writing)
            try:
                yield
            finally:
                is_over.set()
            writers.result()

    def follow(self, one: Driver, revision: int) -> float:
        """Reads the watch up to the revision, and returns when that change arrived."""
        seen = self.revisions[one.client]
        while not seen or seen[-1] < revision:
            change, keys = one.expect("news", "change")
            same(f"the change {change} follows {seen[-1:]}", [change] > seen[-1:], True)
            same("the keys in a change", keys, 1)
            seen.append(change)
        same("the awaited change", seen[-1], revision)
        return one.arrivals["news", "change"][len(seen) - 1]

    def queue(self, job: str, do: str, pause_s: float) -> None:
        """Puts each client into a lock's queue. The pause varies the phase of its timers."""

        def settled_token(one: Driver) -> int | None:
            """A client gives up a claim whose first answer it misses, so a later one must come."""
            if len(claims := one.claims(job)) != 2:
                return None
            self.write(one)
            time.sleep(pause_s)
            return claims[1] if one.claims(job) == claims else None

        @self.stage.each
        def waits(one: Driver) -> None:
            self.members.take(one.name(job))
            one.send(do, job, ttl=TTL)
            one.tokens[job] = until("the client waits", lambda: settled_token(one))

    def go_on(self, job: str) -> None:
        """Publishes a change and frees the locks, as soon as the other members can."""
        self.victims.until_others_serve()
        revision = self.members.api("PUT", f"kv/{NEWS}operator")["revision"]
        published = time.monotonic()

        @self.stage.each
        def goes_on(one: Driver) -> None:
            self.members.release(one.name(job))
            released = time.monotonic()
            same("the waiter's token", one.expect(job, "acquired"), one.tokens[job])
            granted = one.arrivals[job, "acquired"][0]
            self.seconds[one.client, "grant"] = max(granted - released, 0)
            self.seconds[one.client, "event"] = max(self.follow(one, revision) - published, 0)
            one.send("finish", job)
            same("the lock's error", one.expect(job, "ended"), "")

    def die(self, job: str, chance: random.Random) -> None:
        """Half of the deaths meet no write, which would notice them before any waiter does."""
        member, how, is_busy = chance.randrange(3), chance.choice(DEATHS), chance.random() < 0.5
        self.queue(job, chance.choice(BOTH), chance.uniform(0.3, 0.8))
        role = "leader" if self.members.leader() == member else "follower"
        if role == "leader" and not is_busy:
            time.sleep(YOUNG_S)  # Waiters are at the leader.
        self.seconds = {}
        self.deaths.append((f"{role} {how}", self.seconds))
        with ExitStack() as revival, self.writing() if is_busy else nullcontext():
            time.sleep(0.1 * is_busy)
            revival.enter_context(self.victims.dead(member, how))
            self.go_on(job)

    def verify(self) -> None:
        revision = self.members.api("PUT", f"kv/{NEWS}operator")["revision"]
        writers = ["operator", *self.writes]
        versions = {one: self.members.api("GET", f"kv/{NEWS}{one}")["version"] for one in writers}

        @self.stage.each
        def has_noticed_nothing(one: Driver) -> None:
            same("the key's version", versions.get(one.client, 0), self.writes[one.client])
            self.follow(one, revision)
            same("the number of changes", len(self.revisions[one.client]), sum(versions.values()))
            one.still_holds("held")

    def summary(self, role: str, client: str, kind: str) -> str:
        known = [seconds for death, seconds in self.deaths if death.startswith(role)]
        all_ms = [1000 * seconds[client, kind] for seconds in known if (client, kind) in seconds]
        return f"{statistics.median(all_ms):12.0f}{max(all_ms):6.0f}" if all_ms else f"{'-':>18}"

    def report(self) -> None:
        counts = Counter(death for death, _ in self.deaths)
        print(", ".join(f"{death}: {count}" for death, count in sorted(counts.items())))
        print(f"{self.writes.total()} writes took effect once. The median and the worst, in ms:")
        for role in ("leader", "follower"):
            print(f"{f'A {role} dies':16}   a grant is late  an event is late the longest write")
            for client in self.stage.commands:
                cells = [self.summary(role, client, kind) for kind in ("grant", "event", "write")]
                print(f"  {client:14}{''.join(cells)}")


def survive(stage: Stage, count: int) -> None:
    """Clients get only the first leader's address. RINGFENCE_SEED picks other deaths."""
    chance = random.Random(int(os.environ.get("RINGFENCE_SEED", "1")))
    trial = Trial(stage)
    trial.members.start()
    address = trial.members.proxy.addresses[trial.members.leader()]
    stage.connect(trial.members, RINGFENCE_ENDPOINTS=address)
    stage.each(trial.begin)
    with (stage.directory / "deaths.log").open("w", buffering=1) as log:
        for number in range(count):
            trial.die(f"job{number}", chance)
            death, seconds = trial.deaths[-1]
            delays = [f"{client} {kind} {s:.2f}" for (client, kind), s in sorted(seconds.items())]
            print(time.strftime("%T"), f"job{number}", death, *delays, sep=", ", file=log)
            if stage.failures:
                raise Failed(f"a client noticed the death of job{number}: {death}")
    trial.verify()
    trial.report()
