"""Keeps `Task.cancelling()` true while a task runs a block.

Before Python 3.13, a `TaskGroup` whose child fails during the group's exit cancels its parent, and
never calls `uncancel`. Afterwards nothing tells that request from one that the program has made.
So this module takes it back when the group makes it.
"""

import asyncio
import sys
from contextlib import ExitStack
from typing import Any


def correct_cancelling(task: Any, block: ExitStack) -> None:
    """Wraps this task's `cancel` until `block` closes."""
    if sys.version_info < (3, 13):
        # An outer block or another package may have replaced the method already.
        is_original = getattr(task.cancel, "__self__", None) is task
        if is_original:
            task.cancel = _Cancel(task)
        if isinstance(task.cancel, _Cancel):
            task.cancel.blocks += 1
            block.callback(task.cancel.leave)


class _Cancel:
    def __init__(self, task: Any) -> None:
        self._task = task
        self._cancel = task.cancel
        self.blocks = 0

    def __call__(self, msg: object = None) -> bool:
        is_requested: bool = self._cancel(msg)
        caller = sys._getframe().f_back
        if caller and caller.f_code.co_qualname == "TaskGroup._on_task_done":
            group = caller.f_locals.get("self")
            if is_requested and isinstance(group, asyncio.TaskGroup) and vars(group)["_exiting"]:
                self._task.uncancel()
        return is_requested

    def leave(self) -> None:
        self.blocks -= 1
        if not self.blocks and self._task.cancel is self:
            del self._task.cancel
