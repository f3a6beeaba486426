import secrets
import threading
from contextlib import suppress
from time import monotonic, sleep

import grpc

from ringfence.v1 import lock_pb2, lock_pb2_grpc, session_pb2, session_pb2_grpc

FINAL = {"INVALID_ARGUMENT", "FAILED_PRECONDITION", "PERMISSION_DENIED", "UNAUTHENTICATED", "UNIMPLEMENTED"}


class Hold(threading.Thread):
    def __init__(self, members: list[grpc.Channel], name: str, ttl_ms: int = 10_000, value: bytes = b"") -> None:
        super().__init__(daemon=True)
        self.request = lock_pb2.LockHoldRequest(name=name, holder_id=secrets.randbits(63), ttl_ms=ttl_ms, value=value)
        self.members, self.valid_until, self.over, self.timeout = members, 0.0, False, 1.0
        self.cause: list[tuple[str, str]] = []

    def held(self) -> bool:
        is_valid = monotonic() < self.valid_until
        if not self.over and self.request.state == lock_pb2.HOLD_STATE_HELD:
            # After a failed check, the close tells `lock history` of the loss.
            self.cause = [] if is_valid else [("ringfence-gave-up", "unrenewed")]
        return not self.over and is_valid

    def release(self) -> None:
        self.over = True
        with suppress(grpc.RpcError):  # The thread closes again after its poll, and retries.
            self.close(self.members[0])

    def close(self, member: grpc.Channel) -> None:
        request = session_pb2.SessionCloseRequest(session_id=self.request.holder_id)
        session_pb2_grpc.SessionStub(member).Close(request, timeout=self.timeout, metadata=self.cause)

    def run(self) -> None:
        while True:
            member, sent = self.members[0], monotonic()
            try:
                if self.over:
                    self.close(member)
                    return
                answer = lock_pb2_grpc.LockStub(member).Hold(self.request, timeout=self.timeout)
                self.request.token, self.request.state = answer.token, answer.state
                self.valid_until, self.timeout = sent + answer.valid_ms / 1000, 1
                if answer.state == lock_pb2.HOLD_STATE_LOST:
                    self.over = True
            except grpc.RpcError as error:
                if error.code() == grpc.StatusCode.NOT_FOUND:  # The session has ended already.
                    return
                if error.code().name in FINAL:
                    raise
                self.members, self.timeout = [*self.members[1:], member], min(max(1, (monotonic() - sent) * 1.5), 4)
                sleep(0.05)
