"""Tries redis-py's lock once, and keeps it for ten minutes."""

import sys

import redis

lock = redis.Redis.from_url(f"redis://{sys.argv[1]}").lock("payroll", timeout=600)
print("owns the lock." if lock.acquire(blocking=False) else "is refused.")
