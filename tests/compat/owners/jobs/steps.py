"""Jobs that record their steps until the file `resume` exists."""

import asyncio
import os
import subprocess
import time


def take(*_: object) -> None:
    with open("record", "a", encoding="utf-8") as record:
        record.write("step\n")


def work() -> None:
    while not os.path.exists("resume"):
        take()
        time.sleep(0.05)


def command() -> None:
    subprocess.run(["bash", "job.sh"], check=True)


async def task() -> None:
    while not os.path.exists("resume"):
        take()
        await asyncio.sleep(0.05)
