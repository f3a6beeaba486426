import http.client
import os
import sys
import threading
import time

member = http.client.HTTPConnection("127.0.0.1:7601")
member.request("POST", "/v1/locks/nightly-job/hold")
lock = member.getresponse()  # Waits for the lock.
if lock.status != 200:
    sys.exit(lock.read().decode())
token = int(lock.readline())
member.sock.settimeout(6)


def end_with_the_lock() -> None:
    try:
        while int(lock.readline()) == token:
            pass
    finally:
        os._exit(1)


threading.Thread(target=end_with_the_lock, daemon=True).start()
print("ours, with token", token, flush=True)
time.sleep(5)  # Your work.
