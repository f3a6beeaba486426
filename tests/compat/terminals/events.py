"""The events that strike a running job, and what must follow from each."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass

from testbed import same
from trial import Trial

CTRL_C, CTRL_Z = "\x03", "\x1a"
LOSS = "was lost: no renewal"


@dataclass
class Event:
    play: Callable[[Trial], None]
    # The options of `ringfence`.
    options: str
    has_control: bool


EVENTS: dict[str, Event] = {}
Play = Callable[[Trial], None]


def event(options: str, has_control: bool = False) -> Callable[[Play], Play]:
    def add(play: Play) -> Play:
        EVENTS[play.__name__.replace("_", "-")] = Event(play, options, has_control)
        return play

    return add


like_flock = event("--ttl 1h --grace 200ms", has_control=True)
keeps_lease = event("--ttl 1h --grace 200ms")
# With this grace period, a job that wakes to a lost lock would never end.
loses_lease = event("--ttl 4s --grace 1h")


def expect_interrupt(trial: Trial) -> None:
    trial.until("the holder ends", lambda: not trial.holders())
    if trial.tool == "flock":
        # `flock` leaves the command's background processes running.
        trial.touch("end")
    trial.until_all_end(is_orderly=trial.tool != "flock")
    same("the exit code", trial.exit_code(), 130)
    same("the caller went on", trial.has("next"), False)


@like_flock
def ctrl_c(trial: Trial) -> None:
    trial.shell.type(CTRL_C)
    expect_interrupt(trial)


@like_flock
def answer_ctrl_c(trial: Trial) -> None:
    trial.until_it_answers("first")
    ctrl_c(trial)


@like_flock
def int_group(trial: Trial) -> None:
    os.killpg(trial.holder().group, signal.SIGINT)
    expect_interrupt(trial)


@keeps_lease
def ctrl_c_waiting(trial: Trial) -> None:
    """The job runs in the background, and a script waits behind it."""
    script = f"ringfence lock run {trial.lock} -- true; touch next"
    trial.shell.type(f"bash -c '{script}'\n")
    trial.until("the script waits", lambda: len(trial.members.queue(trial.lock)) == 3)
    trial.shell.type(CTRL_C)
    same("the exit code", trial.exit_code(), 130)
    same("the caller went on", trial.has("next"), False)
    trial.finish()


@keeps_lease
def ctrl_c_releasing(trial: Trial) -> None:
    trial.proxy.cut()
    trial.touch("end")
    trial.until_workers_end()
    trial.shell.type(CTRL_C)
    trial.until("the terminal has sent INT", lambda: "^C" in trial.shell.screen)
    trial.proxy.heal()
    expect_interrupt(trial)


@keeps_lease
def ctrl_c_handled(trial: Trial) -> None:
    """The job's own exit code decides, as it would without a lock."""
    trial.shell.type(CTRL_C)
    trial.until_all_end()
    same("the exit code", trial.exit_code(), 3)


@keeps_lease
def lend_ctrl_c(trial: Trial) -> None:
    """The holder may not signal the job, so the terminal must."""
    group = trial.workers()[0].group
    trial.until("the job has the terminal", lambda: trial.shell.foreground() == group)
    ctrl_c(trial)


@keeps_lease
def int_worker(trial: Trial) -> None:
    """Only the job got the signal, so its caller goes on."""
    trial.workers()[0].send(signal.SIGINT)
    trial.until_all_end()
    same("the caller went on", trial.has("next"), True)


@like_flock
def answer(trial: Trial) -> None:
    trial.until_it_answers("first")
    trial.finish()
    same("the exit code", trial.exit_code(), 0)


@keeps_lease
def answer_alone(trial: Trial) -> None:
    """Under `flock`, this command would never get the terminal."""
    answer(trial)


@like_flock
def caller_reads(trial: Trial) -> None:
    trial.shell.type("next\n")
    trial.until("the caller reads its line", lambda: trial.has("next"))
    trial.finish()


@like_flock
def resize(trial: Trial) -> None:
    os.killpg(trial.shell.foreground(), signal.SIGWINCH)
    trial.until("the job learns the size", lambda: "WINCH" in trial.lines("signals"))
    trial.finish()


@like_flock
def page(trial: Trial) -> None:
    trial.until("the pager shows a page", lambda: "\n20\r" in trial.shell.screen)
    for name in ("paged", "paged-again"):
        trial.shell.type(f"!touch {name}\n")
        trial.until("the pager obeys", lambda: "!done" in trial.shell.screen)
        same("the pager ran a command", trial.has(name), True)
        trial.shell.screen = ""
        trial.shell.type("\n")
        trial.until_it_works()
    trial.touch("end")
    trial.until_rival_holds()
    trial.shell.type("q")
    trial.until_all_end()


@like_flock
def take_turns(trial: Trial) -> None:
    """First the job reads from the terminal, and then its neighbour in the pipeline."""
    trial.until_it_answers("last")
    trial.touch("turn")
    caller_reads(trial)


def suspend(trial: Trial) -> None:
    trial.shell.type(CTRL_Z)
    trial.until_suspended()


@like_flock
def ctrl_z_fg(trial: Trial) -> None:
    for _ in range(2):
        suspend(trial)
        trial.shell.type("fg\n")
        trial.until_it_works()
    trial.finish()
    same("the exit code", trial.exit_code(), 0)


@like_flock
def answer_ctrl_z_fg(trial: Trial) -> None:
    trial.until_it_answers("first")
    ctrl_z_fg(trial)


@like_flock
def ctrl_z_bg(trial: Trial) -> None:
    suspend(trial)
    trial.shell.type("bg\n")
    trial.finish()
    same("the shell has the terminal", trial.shell.has_terminal(), True)


@keeps_lease
def ctrl_z_kill(trial: Trial) -> None:
    suspend(trial)
    trial.shell.type("kill %1\n")
    trial.until_all_end()


@loses_lease
def ctrl_z_expiry(trial: Trial) -> None:
    trial.shell.type(CTRL_Z)
    trial.until_rival_holds()
    trial.shell.type("fg\n")
    trial.until_all_end(is_orderly=False)
    trial.until("it reports the loss", lambda: LOSS in trial.shell.screen)


@like_flock
def hang_up(trial: Trial) -> None:
    trial.shell.hang_up()
    trial.until_all_end(is_orderly=trial.tool != "flock")


@like_flock
def hang_up_ignored(trial: Trial) -> None:
    trial.shell.hang_up()
    trial.shell.process.wait()
    trial.finish()


@keeps_lease
def ask_hang_up(trial: Trial) -> None:
    """A job in the background waits for the terminal, which then closes."""
    trial.touch("ask")
    trial.until("the job waits", lambda: all(one.is_stopped for one in trial.workers()))
    trial.shell.hang_up()
    trial.until_it_works()
    trial.touch("end")
    trial.until_all_end()


@event("--ttl 1h --grace 1h")
def kill_inner(trial: Trial) -> None:
    """The outer lock outlasts the job, which only the inner guard knows."""
    trial.holders()[1].send(signal.SIGKILL)
    trial.until_all_end()


@like_flock
def close_output(trial: Trial) -> None:
    trial.touch("close")
    trial.until_all_end()
    same("the exit code", trial.exit_code(), 128 + signal.SIGPIPE)


@keeps_lease
def stop_briefly(trial: Trial) -> None:
    """The job holds its lock, so the guard must leave it alone."""
    holder = trial.holder()
    holder.send(signal.SIGSTOP)
    time.sleep(1.5)
    trial.until_it_works()
    holder.send(signal.SIGCONT)
    trial.finish()
    same("the job's signals", trial.lines("signals"), [])


def stop_until_expiry(trial: Trial, stop: Callable[[int], None]) -> None:
    stop(signal.SIGSTOP)
    trial.until_rival_holds()
    trial.until_workers_end()
    stop(signal.SIGCONT)
    if trial.tool == "elect":
        trial.until("it campaigns again", lambda: len(trial.members.queue(trial.lock)) == 2)
    if trial.tool in ("elect", "shards"):
        trial.holder().send(signal.SIGTERM)
    trial.until_all_end(is_orderly=False)


@loses_lease
def stop(trial: Trial) -> None:
    stop_until_expiry(trial, trial.holder().send)
    if trial.tool in ("lock", "once"):
        trial.until("it reports the loss", lambda: LOSS in trial.shell.screen)


@loses_lease
def stop_group(trial: Trial) -> None:
    group = trial.holder().group
    stop_until_expiry(trial, lambda number: os.killpg(group, number))


@loses_lease
def kill_guard_stop(trial: Trial) -> None:
    [first] = trial.until("a guard runs", trial.guards)
    first.send(signal.SIGKILL)
    trial.until("a new guard runs", lambda: [one for one in trial.guards() if one.id != first.id])
    trial.until_it_works()
    stop(trial)


@loses_lease
def kill(trial: Trial) -> None:
    trial.holder().send(signal.SIGKILL)
    trial.until_all_end()


@loses_lease
def kill_group(trial: Trial) -> None:
    os.killpg(trial.holder().group, signal.SIGKILL)
    trial.until_all_end()


@loses_lease
def kill_both(trial: Trial) -> None:
    both = [trial.holder(), *trial.guards()]
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for process in both:
            process.send(number)
    trial.until_all_end()


@loses_lease
def sleep_machine(trial: Trial) -> None:
    """After a machine's sleep, the holder's timers are late. Here they never fire."""
    holder = trial.holder()
    others = [*trial.workers(), *trial.guards()]
    for process in [holder, *others]:
        process.send(signal.SIGSTOP)
    trial.until_rival_holds()
    for process in others:
        process.send(signal.SIGCONT)
    trial.until_workers_end()
    holder.send(signal.SIGCONT)
    trial.until_all_end(is_orderly=False)
    trial.until("it reports the loss", lambda: LOSS in trial.shell.screen)


@loses_lease
def cut_off(trial: Trial) -> None:
    """The job ignores TERM, so it works until its lease ends."""
    trial.proxy.cut()
    trial.until("the job gets TERM", lambda: "TERM" in trial.lines("signals"))
    expect_loss(trial)


def expect_loss(trial: Trial) -> None:
    trial.until_workers_end()
    trial.until_rival_holds()
    if trial.tool in ("elect", "shards"):
        trial.holder().send(signal.SIGTERM)
    trial.until_all_end(is_orderly=False)
    if trial.tool in ("lock", "once"):
        same("the exit code", trial.exit_code(), 75)


@event("--ttl 20s --grace 1h")
def cut_off_healed(trial: Trial) -> None:
    """Renewals after TERM prolong the grace, but the job's success no longer counts."""
    trial.proxy.cut()
    trial.until("the job gets TERM", lambda: "TERM" in trial.lines("signals"))
    trial.proxy.heal()
    # The steps take longer than the rest of the lease.
    steps = len(trial.lines("steps"))
    trial.until("the job uses its grace", lambda: len(trial.lines("steps")) > steps + 300)
    trial.finish()
    same("the exit code", trial.exit_code(), 75)


@event("--ttl 1s")
def busy(trial: Trial) -> None:
    """Linux shares the CPUs by session, so the load must come from the holder's own shell."""
    spin = "timeout 20 sh -c 'while :; do :; done'"
    trial.shell.type(f"(for _ in $(seq $((8 * $(nproc)))); do {spin} & done; wait); touch calm\n")
    trial.until("the load ends", lambda: trial.has("calm"))
    trial.finish()
    same("the job's signals", trial.lines("signals"), [])
