// A real server for each test of an application, with faults on demand. It uses no timer, so it
// works with every test runner, and with fake timers.

import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client, handleOf } from "./client";
import { call } from "./engine";
import { RingfenceError } from "./errors";
import { Claims, entryOf, firstClaim } from "./locks";
import type { ClientOptions, Data } from "./options";

const READY = /^ringfenced is ready on (\S+) /m;
const OPTIONS = "--dev --stop-with-stdin --founding-wait-ms=0 --disk-reserve-bytes=1048576";

/** The test's server can't start, or can't cause this fault now. */
export class ServerError extends RingfenceError {
  constructor(message: string) {
    super(message, "test_server");
  }
}

/** A server of one member, on a free port and with empty data. */
export class TestServer {
  #endpoint = "127.0.0.1:0";
  #process: ChildProcess | undefined;
  #isClosed = false;
  #operator: Client | undefined;
  readonly #clients: Client[] = [];
  readonly #directory = mkdtempSync(join(tmpdir(), "ringfence-test-"));

  private constructor() {}

  /** Starts the program in RINGFENCED, or else `ringfenced` on PATH, and waits until it is ready. */
  static async start(): Promise<TestServer> {
    const server = new TestServer();
    try {
      await server.#start();
    } catch (error) {
      await server.close();
      throw error;
    }
    return server;
  }

  /** The server's `host:port`. It stays the same after an outage. */
  get endpoint(): string {
    return this.#endpoint;
  }

  /** Returns a new client of this server, which closes with it. */
  client(): Client {
    const options = { endpoints: this.#endpoint, timeout: 60_000, isolated: true };
    const client = new Client(options as ClientOptions);
    this.#clients.push(client);
    return client;
  }

  /**
   * Takes a lock or a leadership away, as an operator can. A name takes it from all its holders. A
   * lock or a term takes it from that holder, and waits until its signal has aborted.
   */
  async lose(lock: Data | Claims): Promise<void> {
    this.#requireRunning();
    const claim = lock instanceof Claims ? firstClaim(lock) : { name: lock };
    const on = handleOf((this.#operator ??= this.client()));
    if ((await call<number[]>("revoke", { ...claim, on })).length === 0) {
      const advice = "wait until the code under test has taken it";
      throw new ServerError(`nobody holds the lock "${claim.name}"; ${advice}`);
    }
    if (!(lock instanceof Claims)) return;
    await call("ended", { on: entryOf(lock).handle }).catch(() => {});
    await lock.sleep().catch(() => {});
  }

  /**
   * Kills the server, runs `work`, and restarts the server with its data. Holders lose their locks
   * if the work outlasts their TTL.
   */
  async outage<T>(work: () => T | PromiseLike<T>): Promise<T> {
    if (typeof work !== "function") {
      throw new TypeError("`outage` takes the function that runs while the server is down");
    }
    this.#requireRunning();
    await this.#kill();
    try {
      return await work();
    } finally {
      await this.#start();
    }
  }

  /** Kills the server and restarts it at once. Locks, waits and watches go on. */
  killLeader(): Promise<void> {
    return this.outage(() => {});
  }

  /** Closes the clients that this made, kills the server, and deletes its data. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#clients.splice(0).map((client) => client.close()));
    await this.#kill();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #requireRunning(): void {
    if (this.#process) return;
    throw new ServerError("the server is down: it is closed, or an outage is under way");
  }

  async #start(): Promise<void> {
    if (this.#isClosed) return;
    const program = process.env.RINGFENCED || "ringfenced";
    const [data, log] = [join(this.#directory, "data"), join(this.#directory, "server.log")];
    const args = [...OPTIONS.split(" "), "--client-listen", this.#endpoint, "--data-dir", data];
    // The developer's own settings must not reach the server.
    const variables = Object.entries(process.env).filter(([name]) => !/^RINGFENCE_/.test(name));
    const errors = openSync(log, "w");
    // If this process dies, the pipe to the server's input closes, which stops it.
    const child = spawn(program, args, {
      env: Object.fromEntries(variables),
      stdio: ["pipe", "pipe", errors],
    });
    closeSync(errors);
    await once(child, "spawn").catch(({ code }) => {
      const advice = "Put ringfenced on PATH, or set RINGFENCED to its path";
      throw new ServerError(`"${program}" can't be run: ${code}. ${advice}`);
    });
    this.#process = child;
    let output = "";
    for await (const chunk of child.stdout ?? []) {
      if (READY.test((output += chunk))) break;
    }
    const endpoint = READY.exec(output)?.[1];
    if (endpoint === undefined) {
      const said = this.#isClosed ? "" : readFileSync(log, "utf8");
      await this.#kill();
      throw new ServerError(`"${program}" didn't start. It said:\n${said}`);
    }
    this.#endpoint = endpoint;
    // A server that the test forgets to close must not keep the test running.
    child.unref();
    (child.stdin as Socket).unref();
  }

  async #kill(): Promise<void> {
    const child = this.#process;
    this.#process = undefined;
    if (!child || child.exitCode !== null || child.signalCode !== null) return;
    child.ref();
    child.kill("SIGKILL");
    await once(child, "exit");
  }
}

/** Runs `work` with a new server, and closes the server. */
export async function withServer<T>(work: (server: TestServer) => T | PromiseLike<T>): Promise<T> {
  const server = await TestServer.start();
  try {
    return await work(server);
  } finally {
    await server.close();
  }
}
