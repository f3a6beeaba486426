// TypeORM and Knex on the database that src/python/tests provides.

import knex from "knex";
import { DataSource, EntitySchema } from "typeorm";

const { MYSQL_UNIX_PORT: socketPath } = process.env;
const columns = { id: { type: "int", primary: true, generated: true }, token: { type: "bigint" } };

/** @param {"postgres" | "mysql"} type */
export function typeorm(type) {
  const place = type === "mysql" ? { socketPath, username: "root" } : {};
  const entities = [new EntitySchema({ name: "ledger", columns })];
  return new DataSource({ type, database: "shop", entities, ...place }).initialize();
}

/**
 * @param {"typeorm" | "knex"} name
 * @param {"postgres" | "mysql"} database
 */
export async function openOrm(name, database) {
  if (name === "typeorm") {
    return {
      pool: await typeorm(database),
      execute: (tx) => (sql) => tx.query(sql),
      write: (tx, token) => tx.save("ledger", { token }),
    };
  }
  const [client, place] = database === "mysql" ? ["mysql2", { socketPath, user: "root" }] : ["pg"];
  return {
    pool: knex({ client, connection: { database: "shop", ...place } }),
    execute: (tx) => (sql) => tx.raw(sql),
    write: (tx, token) => tx("ledger").insert({ token }),
  };
}
