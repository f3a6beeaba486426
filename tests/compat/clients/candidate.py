"""A candidate of `election.py`, in Python."""

import sys
import time

import psycopg

import ringfence

for term in ringfence.Client().election("boss").lead("python", ttl=3, interrupt=False):
    with term:
        token = term.token
        try:
            with psycopg.connect(sys.argv[1]) as connection:
                while (before := time.time_ns()) and term.held:
                    print("leads", token, before // 1000, time.time_ns() // 1000, flush=True)
                    with term.fenced(connection, "postgres"):
                        connection.execute(f"INSERT INTO ledger (token) VALUES ({token})")
                    time.sleep(0.02)
        except psycopg.Error as error:
            print("failed:", error, flush=True)
