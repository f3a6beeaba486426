// Stops itself inside a fenced transaction. src/python/tests/test_fenced.py continues it.

import { writeSync } from "node:fs";
import pg from "pg";
import { Client } from "ringfence";

const connection = new pg.Client();
await connection.connect();
await new Client().withLock(process.argv[2], { ttl: 3_000 }, (lock) =>
  lock.fenced(connection, "postgres", async () => {
    await connection.query("INSERT INTO ledger (token) VALUES (1)");
    writeSync(1, "in the transaction\n");
    process.kill(process.pid, "SIGSTOP");
  }),
);
