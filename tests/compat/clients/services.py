"""Runs a manual's service with two workers, through failing jobs, an outage and a deploy."""

import http.client
import re
import subprocess
from functools import partial

from drivers import Stage
from testbed import PATIENCE_S, reserve_port, same, until
from testbed.members import Members

LEADER, STANDBY, DEAD = (200, "leader"), (200, "standby"), (503, "dead")


class Worker:
    def __init__(self, stage: Stage, members: Members, command: list[str]) -> None:
        self.port = reserve_port(stage.cleanups)
        self.log = stage.directory / f"worker{self.port}.log"
        variables = members.environment | {
            "RINGFENCE_ENDPOINTS": members.endpoints,
            # It must not find the login that the operator has saved.
            "XDG_CONFIG_HOME": str(stage.directory / "worker"),
            "SERVER_ADDRESS": "127.0.0.1",
            "SERVER_PORT": str(self.port),
            "LISTEN": f"127.0.0.1:{self.port}",
        }
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                command, cwd=stage.directory, env=variables, stdout=log, stderr=log
            )
        stage.cleanups.callback(stage.cleanups.enter_context(self.process).kill)

    def health(self) -> tuple[int, str]:
        same(f"the exit code; see {self.log}", self.process.poll(), None)
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)
        try:
            connection.request("GET", "/health")
            answer = connection.getresponse()
            return answer.status, answer.read().decode().strip()
        except OSError as error:
            return 0, str(error)
        finally:
            connection.close()

    def has_said(self, words: str, times: int) -> bool:
        same(f"the exit code; see {self.log}", self.process.poll(), None)
        return self.log.read_text().count(words) >= times

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE_S)


def operate(stage: Stage, members: Members, command: list[str]) -> None:
    workers = [Worker(stage, members, command) for _ in range(2)]
    logs = [worker.log for worker in workers]

    def until_health(*wanted: tuple[int, str]) -> None:
        until(f"the health is {wanted}", lambda: sorted(map(Worker.health, workers)) == [*wanted])

    def until_published(text: str) -> None:
        (stage.directory / "prices.csv").write_text(text)
        until(
            f"a leader has published `{text}`",
            lambda: text.encode() in members.request(0, "GET", "/v1/kv/prices")[1],
        )

    def runs() -> list[str]:
        return [run for log in logs for run in re.findall(r"finished daily/\S+", log.read_text())]

    # Both jobs fail until their file exists.
    until("each worker has failed", lambda: all("prices.csv" in log.read_text() for log in logs))
    same("the runs without the file", runs(), [])
    until_published("first prices")
    until_health(LEADER, STANDBY)
    until("the daily job has run", lambda: '"done ' in members.cli("kv", "list", "daily/"))

    members.stop()
    until_health(STANDBY, STANDBY)
    members.start()
    until_health(LEADER, STANDBY)
    until_published("after the outage")

    workers.sort(key=Worker.health)
    workers.pop(0).stop()
    until_health(LEADER)
    until_published("after the deploy")
    workers.pop().stop()
    same("the claims after the exits", members.queue("publisher"), [])
    same("the finished runs", sorted(runs()), sorted(set(runs())))

    members.enforce_roles()
    workers.append(Worker(stage, members, command))
    until_health(DEAD)


def schedule(stage: Stage, members: Members, command: list[str]) -> None:
    """Runs ShedLock's application in two instances, and then in one that knows nothing of them."""
    logs = []
    for count in (2, 1):
        workers = [Worker(stage, members, command) for _ in range(count)]
        for worker in workers:
            logs.append(worker.log)
            for words in ("ran alone", "ran often"):
                until(f"{worker.log} has `{words}`", partial(worker.has_said, words, times=3))
        for worker in workers:
            worker.stop()
    said = "".join(log.read_text() for log in logs)
    same("the runs within `lockAtLeastFor`", said.count("ran hourly"), 1)
    same("two runs overlapped", "FileAlreadyExists" in said, False)
