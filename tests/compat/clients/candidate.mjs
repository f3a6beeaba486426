// A candidate of election.py, in Node. Its argument is the database's address.

import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import pg from "pg";
import { Client, RingfenceError } from "ringfence";

/** @typedef {import("ringfence").Lock} Lock */

const client = new Client();
const stop = new AbortController();
const options = { ttl: 3_000, signal: stop.signal };
process.once("SIGTERM", () => stop.abort());

// The clock has only milliseconds, so each time is rounded away from its check.
const before = () => Date.now() * 1000;
const after = () => before() + 1000;

/** @type {(what: string, lock: Lock, words: string) => void} */
const step = (what, lock, words) => {
  const time = before();
  lock.check();
  console.log(`${words} ${lock.token} ${time} ${after()}`);
  if (existsSync(String(process.env.FAILING))) throw new Error(`the ${what} failed`);
};

/** @type {(term: Lock, chore: Lock) => Promise<void>} */
const work = async (term, chore) => {
  const connection = new pg.Client(process.argv[2]).on("error", console.log);
  await connection.connect();
  try {
    for (;;) {
      step("work", term, "leads");
      const insert = `INSERT INTO ledger (token) VALUES (${term.token})`;
      await term.fenced(connection, "postgres", (db) => db.query(insert));
      await term.sleep(20);
      chore.check();
    }
  } finally {
    await connection.end();
  }
};

/** @type {(term: Lock) => Promise<void>} */
const serve = async (term) => {
  const { token, signal } = term;
  try {
    await client.withLock("node-chore", { ...options, signal }, (chore) => work(term, chore));
  } finally {
    if (!term.held) console.log(`lost ${token}`);
  }
};

const lead = async () => {
  const ttl = Number(process.env.TERM_TTL_S) * 1000;
  while (!stop.signal.aborted) {
    try {
      await client.election("boss").whileLeading({ ...options, ttl, value: "node" }, serve);
      return;
    } catch (error) {
      if (error instanceof RingfenceError && !stop.signal.aborted) throw error;
      console.log(`failed: ${error}`);
      await setTimeout(500);
    }
  }
};

const schedule = async () => {
  while (!stop.signal.aborted) {
    const period = Math.floor(Date.now() / 2000);
    try {
      const ran = await client.once(`period/${period}`, options, async (lock) => {
        for (let count = 0; count < 10; count++) {
          step("job", lock, `runs ${period}`);
          await lock.sleep(100);
        }
      });
      console.log(`done ${period} ${ran} ${after()}`);
    } catch (error) {
      console.log(`failed: ${error}`);
    }
    await setTimeout(500);
  }
};

await Promise.all([lead(), schedule()]);
await client.close();
