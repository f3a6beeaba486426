"""Checks that the manual's holder releases while its poll is still unanswered."""

import threading
from typing import Any

from hold import Hold

polling, closed = threading.Event(), threading.Event()


class SilentMember:
    def __getattr__(self, _kind: str) -> Any:
        return lambda method, **_: self.close if method.endswith("/Close") else self.poll

    def poll(self, _request: object, timeout: float) -> None:
        polling.set()
        threading.Event().wait()

    def close(self, _request: object, timeout: float, metadata: object) -> None:
        closed.set()


hold = Hold([SilentMember()], "job")
hold.start()
assert polling.wait(180), "the holder never polled"
hold.release()
assert closed.is_set(), "the holder awaits its poll before it releases"
