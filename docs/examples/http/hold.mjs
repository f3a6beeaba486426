import { setTimeout as sleep } from "node:timers/promises";

// fetch gives up after five minutes without an answer: wait for less, and ask again.
const lock = await fetch("http://127.0.0.1:7601/v1/locks/nightly-job/hold?wait=4m", { method: "POST" });
if (!lock.ok) throw new Error(await lock.text());
const lines = lock.body.getReader();
const token = parseInt(new TextDecoder().decode((await lines.read()).value));

const endWithTheLock = async () => {
  const silence = { done: true };
  while (!(await Promise.race([lines.read(), sleep(6000, silence)])).done);
};
endWithTheLock().finally(() => process.exit(1));

console.log("ours, with token", token);
await sleep(5000); // Your work.
process.exit(); // Releases the lock.
