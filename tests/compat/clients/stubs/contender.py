"""Takes one lock again and again with the manual's holder, and prints a line of JSON for each try."""

import json
import sys
import time

import grpc

from hold import Hold

WORK_S = 0.5

members = [grpc.insecure_channel(sys.argv[1], [("grpc.max_reconnect_backoff_ms", 1000)])]
while True:
    hold = Hold(members, sys.argv[2])
    hold.start()
    while hold.is_alive() and not hold.held():
        time.sleep(0.02)
    # Each time is read so that the hold certainly covers it. All processes share this clock.
    began = now = time.monotonic()
    checked = None
    while hold.held() and now < began + WORK_S:
        checked = now
        time.sleep(0.02)
        now = time.monotonic()
    is_lost = not hold.held()
    hold.release()
    print(json.dumps({"token": hold.request.token, "began": began, "checked": checked, "lost": is_lost}), flush=True)
    hold.join()
