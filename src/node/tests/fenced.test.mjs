// Tests fenced transactions. src/python/tests/test_fenced.py provides the database.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { afterEach, beforeEach, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import mysql from "mysql2/promise";
import pg from "pg";
import { LockLostError } from "ringfence";
import { TestServer } from "ringfence/testing";
import { openOrm, typeorm } from "./orms.mjs";

const database = process.env.DATABASE;
const isMysql = database === "mysql";
const mysqlOptions = { socketPath: process.env.MYSQL_UNIX_PORT, user: "root", database: "shop" };
const LEVELS = ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
// The holder pauses before the first statement that contains this text.
const MOMENTS = ["ringfence_fence(", "INSERT", "RELEASE", "COMMIT"];
const WAITERS = isMysql
  ? "SELECT 1 FROM performance_schema.data_lock_waits"
  : "SELECT 1 FROM pg_locks WHERE NOT granted";
// Longer than the tests may take, so an expiry can't pass for a release.
const ttl = 1_800_000;

async function connect() {
  if (isMysql) return mysql.createConnection(mysqlOptions);
  const connection = new pg.Client();
  await connection.connect();
  return connection;
}

let server, client, admin, connection, other;
beforeEach(async () => {
  server = await TestServer.start();
  client = server.client();
  [admin, connection, other] = [await connect(), await connect(), await connect()];
  for (const table of ["ledger", "ringfence_fences"]) await admin.query(`DELETE FROM ${table}`);
});
afterEach(() => Promise.all([server.close(), admin.end(), connection.end(), other.end()]));

async function ask(sql) {
  const result = await admin.query(sql);
  return isMysql ? result[0] : result.rows;
}
const written = async () =>
  (await ask("SELECT token FROM ledger ORDER BY id")).map(({ token }) => Number(token));
const insert = (token) => (link) => link.query(`INSERT INTO ledger (token) VALUES (${token})`);

test("no stale transaction commits", async (context) => {
  const attempts = Number(process.env.FENCED_ATTEMPTS ?? 1) / 10;
  const rounds = Math.ceil(attempts / (LEVELS.length * MOMENTS.length));
  let lock = await client.lock("race", { ttl });
  // A paused holder doesn't end its own connection either.
  context.mock.method(globalThis, "setTimeout", () => {});

  async function race(moment) {
    const old = lock;
    let successor, isOvertaken;
    async function query(sql) {
      if (!successor && sql.includes(moment)) {
        // The transaction's snapshot is then older than the successor's commit.
        if (moment === MOMENTS[0]) await connection.query("SELECT * FROM ledger WHERE id = -1");
        await server.lose("race");
        lock = await client.lock("race", { ttl });
        let isDone = false;
        successor = lock.fenced(other, database, insert(lock.token)).finally(() => (isDone = true));
        while (!isDone && (await ask(WAITERS)).length === 0) await setTimeout(2);
        isOvertaken = isDone;
      }
      return connection.query(sql);
    }
    const work = insert(old.token);
    // A holder that pauses just after its own check still believes in its lock.
    old.checkOwned = () => {};
    const error = await old.fenced({ query }, database, work).then(
      () => null,
      (error) => error,
    );
    await successor;
    assert.equal(isOvertaken, moment === MOMENTS[0]);
    if (isOvertaken) assert.ok(["stale_token", "40001"].includes(error?.code), error);
    else assert.equal(error, null);
  }

  for (const level of LEVELS) {
    const scope = isMysql ? "SESSION" : "SESSION CHARACTERISTICS AS";
    await connection.query(`SET ${scope} TRANSACTION ISOLATION LEVEL ${level}`);
    for (let round = 0; round < rounds; round++) for (const moment of MOMENTS) await race(moment);
  }
  const tokens = await written();
  assert.equal(tokens.length, 7 * rounds * LEVELS.length);
  assert.ok(tokens.every((token, index) => index === 0 || tokens[index - 1] <= token));
});

test("failed work rolls back, and the connection stays usable", async () => {
  const lock = await client.lock("it's 100% :größer?\\", { ttl });
  const failing = async () => JSON.parse((await insert(1)(connection)) && "");
  await assert.rejects(lock.fenced(connection, database, failing), SyntaxError);
  await lock.fenced(connection, database, insert(2));
  await admin.query("UPDATE ringfence_fences SET token = 999000000000000");
  const refusal = { name: "LockLostError", message: /stale token \d+, the database has seen 999/ };
  await assert.rejects(lock.fenced(connection, database, insert(3)), refusal);

  const locks = await client.lockAll(["a", "b"], { ttl });
  const losing = () => insert(4)(connection).then(() => server.lose(locks));
  await assert.rejects(locks.fenced(connection, database, losing), LockLostError);
  await insert(5)(connection);
  assert.deepEqual(await written(), [2, 5]);
});

test("mistakes are explained", async (context) => {
  const lock = await client.lock("a", { ttl });
  const fenced = (link, work = assert.fail) => lock.fenced(link, database, work);
  await connection.query("BEGIN");
  await assert.rejects(fenced(connection), /already in a transaction/);
  await connection.query("ROLLBACK");
  await Promise.all([
    fenced(connection, insert(1)),
    assert.rejects(fenced(connection), /already in a transaction/),
  ]);
  const committing = () => connection.query("COMMIT");
  await assert.rejects(fenced(connection, committing), { code: "fence_ended" });

  const pool = isMysql ? mysql.createPool(mysqlOptions) : new pg.Pool();
  context.after(() => pool.end());
  await assert.rejects(fenced(pool), /take one from it first/);
  const pooled = await (isMysql ? pool.getConnection() : pool.connect());
  await fenced(pooled, insert(2)).finally(() => pooled.release());
  if (isMysql) await assert.rejects(fenced(connection.connection), /connection.promise/);
  assert.deepEqual(await written(), [1, 2]);

  const shared = await client.lock("b", { ttl, shared: true });
  await assert.rejects(shared.fenced(connection, database, assert.fail), /exclusive/);
  await connection.query(isMysql ? "USE mysql" : "SET search_path = pg_catalog");
  await assert.rejects(fenced(connection), { code: "fence_missing" });
});

const ended = { code: "fence_ended" };

test("nothing of the work writes after its transaction", async () => {
  const lock = await client.lock("a", { ttl });
  let kept, prepared;
  const failing = async (db) => {
    kept = db;
    prepared = await db.prepare?.("INSERT INTO ledger (token) VALUES (1)");
    await Promise.all([insert(1)(db), Promise.reject(new SyntaxError())]);
  };
  await assert.rejects(lock.fenced(connection, database, failing), SyntaxError);
  await assert.rejects(insert(2)(kept), ended);
  if (isMysql) await assert.rejects(prepared.execute([]), ended);

  const committing = async (db) => {
    await insert(3)(db);
    await db.query(" commit").catch(() => {});
  };
  await assert.rejects(lock.fenced(kept, database, committing), ended);
  await lock.fenced(connection, database, async (db) => {
    for (const sql of ["SAVEPOINT a", "ROLLBACK TO a"]) await db.query(sql);
    await insert(4)(db);
  });
  assert.deepEqual(await written(), [4]);
});

test("SQL can't end the transaction, and only reads follow it", async () => {
  const lock = await client.lock("a", { ttl });
  const fenced = (work) => lock.fenced(connection, database, work);
  const { both, [database]: own } = JSON.parse(
    readFileSync(new URL("statements.json", import.meta.url)),
  );
  for (const sql of [...both.ends, ...own.ends]) {
    await assert.rejects(
      fenced((db) => insert(1)(db).then(() => db.query(sql))),
      ended,
      sql,
    );
  }
  for (const sql of [...both.stays, ...own.stays]) await fenced((db) => db.query(sql));
  const kept = await fenced((db) => db.off("error", assert.fail));
  for (const sql of both.reads) await kept.query(sql);
  for (const sql of both.writes) await assert.rejects(kept.query(sql), ended, sql);
  if (isMysql) await assert.rejects(insert(2)(kept.connection.promise()), ended);
  assert.deepEqual(await written(), []);
});

test("a wrapper is accepted if it is one idle connection", async (context) => {
  const lock = await client.lock("a", { ttl });
  const fenced = (link, work = assert.fail) => lock.fenced(link, database, work);
  const wrap = (link) => ({ query: (sql) => link.query(sql), add: () => insert(1)(link) });
  const rowsOnly = { query: (sql) => connection.query(sql).then((all) => all.rows ?? all[0]) };
  const kept = await fenced(Object.freeze(wrap(connection)), (db) => db.add().then(() => db));
  assert.throws(kept.add, ended);
  await Promise.all([
    fenced(rowsOnly, insert(2)),
    assert.rejects(fenced(wrap(connection)), /already in a/),
  ]);
  await connection.query("BEGIN");
  await insert(3)(connection);
  for (const link of [rowsOnly, wrap(connection)])
    await assert.rejects(fenced(link), /already in a/);
  await connection.query("COMMIT");
  await assert.rejects(fenced({ query: async () => {} }), /one connection/);
  for (const max of [1, 10]) {
    const pool = isMysql
      ? mysql.createPool({ ...mysqlOptions, connectionLimit: max })
      : new pg.Pool({ max });
    context.after(() => pool.end());
    await assert.rejects(fenced(wrap(pool)), /one connection/);
  }
  assert.deepEqual(await written(), [1, 2, 3]);
});

test("of an ORM, `fenced` takes only one idle connection", async (context) => {
  const [lock, source] = [await client.lock("a", { ttl }), await typeorm(database)];
  context.after(() => source.destroy());
  const fenced = (link, work = assert.fail) => lock.fenced(link, database, work);
  for (const pool of [source, source.manager, { query: (sql) => source.query(sql) }, null]) {
    await assert.rejects(fenced(pool), /lock.fence/);
  }
  await source.transaction((tx) => assert.rejects(fenced(tx.queryRunner), /already in a/));
  const runner = source.createQueryRunner();
  const builder = await fenced(runner, async ({ manager }) => {
    await manager.save("ledger", { token: 0 });
    await manager.transaction((nested) => nested.update("ledger", { token: 0 }, { token: 1 }));
    return manager.createQueryBuilder().delete().from("ledger");
  });
  await assert.rejects(builder.execute(), ended);
  const throughOriginal = async () => {
    await runner.manager.save("ledger", { token: 0 });
    await runner.commitTransaction();
  };
  await assert.rejects(fenced(runner, throughOriginal), ended);
  const driver = await fenced(runner.manager, (manager) => manager.queryRunner.connect());
  await assert.rejects(insert(0)(driver), ended);
  await runner.manager.save("ledger", { token: 2 });
  await runner.release();
  assert.deepEqual(await written(), [1, 2]);
});

for (const name of ["typeorm", "knex"]) {
  test(`\`fence\` leaves the transaction to ${name}`, async (context) => {
    const lock = await client.lock("a", { ttl });
    const { pool, execute, write } = await openOrm(name, database);
    context.after(() => pool.destroy());
    const failing = async (tx) => {
      await lock.fence(execute(tx), database);
      await write(tx, 0);
      throw new SyntaxError();
    };
    await assert.rejects(pool.transaction(failing), SyntaxError);
    await pool.transaction(async (tx) => {
      await assert.rejects(lock.fence(execute(pool), database), /needs an open transaction/);
      await assert.rejects(
        lock.fence(() => {}, database),
        /must return/,
      );
      await lock.fence(execute(tx), database);
      await assert.rejects(tx.transaction(failing), SyntaxError);
      await write(tx, 1);
    });
    assert.deepEqual(await written(), [1]);
  });
}

test("a loss ends a transaction whose work goes on", async () => {
  const [lock, doomed] = [await client.lock("a", { ttl }), await connect()];
  const slow = isMysql ? "SELECT SLEEP(1800)" : "SELECT pg_sleep(1800)";
  const work = (db) => Promise.all([db.query(slow), server.lose(lock)]);
  await assert.rejects(lock.fenced(doomed, database, work), LockLostError);
  // This waits for the transaction's end, and can't cause it.
  await admin.query("INSERT INTO ringfence_fences VALUES ('a', 1)");
});
