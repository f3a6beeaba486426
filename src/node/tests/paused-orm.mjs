// Stops itself in an ORM's transaction, first before the fence's check and then after a write.

import { writeSync } from "node:fs";
import { Client } from "ringfence";
import { openOrm } from "./orms.mjs";

const [database, name] = process.argv.slice(2);
const { pool, execute, write } = await openOrm(name, database);

/** @param {string} moment */
function pause(moment) {
  writeSync(1, `${moment}\n`);
  process.kill(process.pid, "SIGSTOP");
}

for (const isLate of [true, false]) {
  const lock = await new Client().lock(name, { ttl: 1_800_000 });
  try {
    await pool.transaction(async (tx) => {
      await lock.fence((sql) => {
        if (isLate && sql.includes("ringfence_fence(")) pause("before the check");
        return execute(tx)(sql);
      }, database);
      await write(tx, 1);
      pause("after the write");
    });
  } catch (error) {
    writeSync(1, error.code === "stale_token" ? "refused\n" : `failed: ${error}\n`);
  }
}
await pool.destroy();
