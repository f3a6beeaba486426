// Real members on free ports, and the requests that fill them.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

export const server = process.argv[2];
export const client = process.env.RINGFENCE_CLI ?? join(dirname(server), "ringfence");

/** The bound on every wait. It is long, so that a busy machine fails nothing. */
export const PATIENCE_MS = 120_000;

/** Text that the page must never treat as markup. */
export const ODD = "<img src=x onerror=alert(1)>";

export const home = mkdtempSync(join(tmpdir(), "ringfence-page-"));
const children = [];
process.on("exit", () => {
  children.forEach((child) => child.kill("SIGKILL"));
  rmSync(home, { recursive: true, maxRetries: 10 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

/** Starts a process that ends with the tests. */
export function start(program, words) {
  children.push(spawn(program, words, { stdio: "ignore" }));
  return children.at(-1);
}

/**
 * The last port that was tried. Ports from 32768 on may go to an outgoing connection before the
 * member binds them, and `cluster/ports.rs` reserves those from 20000 on.
 */
let lastPort = 11_000 + randomInt(8_000);

export async function freePorts(count) {
  const ports = [];
  while (ports.length < count) {
    const listener = createServer().listen(++lastPort, "127.0.0.1");
    try {
      await once(listener, "listening");
    } catch (error) {
      if (error.code === "EADDRINUSE") continue;
      throw error;
    }
    ports.push(listener.address().port);
    await once(listener.close(), "close");
  }
  return ports;
}

export async function until(what, holds) {
  for (const end = Date.now() + PATIENCE_MS; Date.now() < end; await sleep(100))
    if (await Promise.resolve(holds()).catch(() => false)) return;
  assert.fail(`waited for ${what}`);
}

async function startMember(port, words) {
  const base = `http://127.0.0.1:${port}`;
  let child = start(server, words);
  const send = async (method, path, body) => {
    const response = await fetch(`${base}/v1/${path}`, { method, body, headers: { Accept: "application/json" } });
    assert.ok(response.ok, `${method} ${path}: ${response.status}`);
    return response.json();
  };
  const member = {
    base,
    send,
    kill: () => child.kill("SIGKILL"),
    stop: () => child.kill("SIGTERM") && once(child, "exit"),
    /** Kills the member if it runs, and starts it on its data. */
    async restart() {
      if (child.kill("SIGKILL")) await once(child, "exit");
      child = start(server, words);
    },
    put: (key, value) => send("PUT", `kv/${encodeURIComponent(key)}`, value),
    session: async (program, host) =>
      (await send("POST", `sessions?ttl=1h&owner=${encodeURIComponent(`${host} ringfence[4411]: ${program}`)}`))
        .session,
    /** Resolves once the session holds the lock. */
    acquire: (name, session, note) =>
      send("POST", `locks/${encodeURIComponent(name)}/acquire?session=${session}`, note),
  };
  await until("a leader", () => send("GET", "kv"));
  return member;
}

export async function oneMember() {
  const [port, redisPort, zookeeperPort] = await freePorts(3);
  const words = ["--dev", "--client-listen", `127.0.0.1:${port}`, "--redis-listen", `127.0.0.1:${redisPort}`];
  words.push("--zookeeper-listen", `127.0.0.1:${zookeeperPort}`);
  return { ...(await startMember(port, words)), redisPort, zookeeperPort };
}

/** `settings` gives further lines for the file of a member. */
export async function threeMembers(settings = () => []) {
  const ports = await freePorts(6);
  const ids = [1, 2, 3];
  const directory = mkdtempSync(join(home, "cluster-"));
  const addresses = (id, kind) =>
    `client_${kind} = "127.0.0.1:${ports[id - 1]}"\npeer_${kind} = "127.0.0.1:${ports[id + 2]}"`;
  const founders = ids.map((id) => `[[members]]\nid = ${id}\n${addresses(id, "address")}`);
  return Promise.all(
    ids.map((id) => {
      const file = join(directory, `node${id}.toml`);
      const own = [
        `cluster = "page"`,
        `node_id = ${id}`,
        `data_dir = "${directory}/node${id}"`,
        // With the defaults, a busy machine causes elections in the middle of a test.
        "election_timeout_ms_min = 3000",
        "election_timeout_ms_max = 5000",
        addresses(id, "listen"),
        addresses(id, "address"),
        ...settings(id),
      ];
      writeFileSync(file, [...own, ...founders].join("\n"));
      return startMember(ports[id - 1], ["--config", file]);
    }),
  );
}

/** Returns the holder's session. Retries, because a new cluster may still change its leader. */
export async function holdNightlyJob(member) {
  let holder;
  await until("the lock", async () => {
    holder ??= await member.session("backup", "web-1");
    return member.acquire("jobs/nightly", holder);
  });
  return holder;
}
