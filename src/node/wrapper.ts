// Asks the server whether an unknown object's `query` always uses the same connection.

import type { Database } from "./sql";

type Query = (sql: string) => PromiseLike<unknown>;

const IDENTITY = {
  postgres: "SELECT concat(pg_backend_pid(), ' ', pg_postmaster_start_time()) AS id",
  mysql: "SELECT CONCAT_WS(' ', CONNECTION_ID(), @@hostname, @@port, @@socket) AS id",
};
/** Gives a pool the time to open another connection. */
const SLOWLY = { postgres: ", pg_sleep(0.05)::text", mysql: ", SLEEP(0.05)" };
/** The pools of pg and mysql2 replace a connection after these errors, even their only one. */
const FAILURE = {
  postgres: "DO $$ BEGIN RAISE 'ringfence: testing for a pool'; END $$",
  mysql:
    "SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = 1290, MESSAGE_TEXT = 'ringfence: testing for a pool'",
};

export function notOneConnection(): TypeError {
  const advice = "with an ORM or a pool, call `lock.fence` inside its transaction";
  return new TypeError(`\`connection\` must be one connection of pg or mysql2/promise; ${advice}`);
}

/** Finds the rows in an answer of pg, of mysql2, or of a wrapper that returns only them. */
export function rowsOf(answer: unknown): unknown[] {
  const rows = Object(answer).rows ?? answer;
  if (!Array.isArray(rows)) throw notOneConnection();
  return Array.isArray(rows[0]) ? rows[0] : rows;
}

/** Returns the server's name for the connection. This doesn't disturb an open transaction. */
export async function identify(query: Query, database: Database, more = ""): Promise<string> {
  const [row] = rowsOf(await query(IDENTITY[database] + more));
  const id = Object(row).id ?? row;
  if (typeof id !== "string") throw notOneConnection();
  return id;
}

/** Throws unless all statements reach the connection `id`, which must be idle. */
export async function requireOne(query: Query, database: Database, id: string): Promise<void> {
  async function overlap() {
    const both = [identify(query, database, SLOWLY[database]), identify(query, database)];
    if ((await Promise.all(both)).some((other) => other !== id)) throw notOneConnection();
  }
  await overlap();
  await Promise.allSettled([query(FAILURE[database])]);
  await overlap();
}
