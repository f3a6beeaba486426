// The holder of ../stock_clients.py on Node's etcd3.
import console from "node:console";
import { on } from "node:events";
import { argv } from "node:process";
import { Etcd3 } from "etcd3";

const [port, name, ttl] = argv.slice(2);
const client = new Etcd3({ hosts: `127.0.0.1:${port}` });
const watcher = await client.watch().prefix("events/").create();
watcher.on("disconnected", (error) => {
  throw error;
});
// The lock renews its lease by itself.
const lock = await client.lock(name).ttl(Number(ttl)).acquire();
console.log(`holds ${name}`);
for await (const [event] of on(watcher, "put")) {
  const key = event.key.toString();
  console.log(`event ${key} ${event.value.length}`);
  if (key.startsWith("events/check-")) {
    const data = await client.getAll().prefix("data/").buffers();
    const read = Object.values(data).reduce((sum, value) => sum + value.length, 0);
    await client.put(`copies/${name}/${key}`).value(event.value);
    console.log(`done ${key} ${read}`);
  } else if (key === "events/release") {
    await lock.release();
    console.log("released");
  }
}
