import os
import sys
import time

import grpc

from hold import Hold

addresses = os.environ.get("RINGFENCE_ENDPOINTS", "127.0.0.1:7601,127.0.0.1:7602,127.0.0.1:7603")
# By default, gRPC avoids a member that was down for up to two minutes.
members = [grpc.insecure_channel(one, [("grpc.max_reconnect_backoff_ms", 1000)]) for one in addresses.split(",")]

hold = Hold(members, sys.argv[1])
hold.start()
try:
    while hold.is_alive() and not hold.held():
        time.sleep(0.01)
    for step in range(1, 11):
        if not hold.held():
            sys.exit("the lock is lost")
        print(f"step {step} with token {hold.request.token}", flush=True)  # Your work.
        time.sleep(0.3)
finally:
    hold.release()
    hold.join(5)
