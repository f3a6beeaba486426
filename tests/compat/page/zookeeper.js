// ZooKeeper's locks, with clients that create the same nodes as Curator's mutex.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { audit, button, confirm, heading, link, page, row, sees, visit } from "./browser.js";
import { ODD, until } from "./members.js";

const CREATE = 1;
const PING = 11;
const EPHEMERAL_SEQUENTIAL = 3;

const ints = (...numbers) => Buffer.from(new Int32Array(numbers).buffer).swap32();
const sized = (data) => Buffer.concat([ints(Buffer.byteLength(data)), Buffer.from(data)]);

/** Creates nodes, and then only keeps its session alive, as a hung program's library does. */
async function client(port, nodes) {
  const socket = connect(port, "127.0.0.1").on("error", () => socket.destroy());
  const send = (...parts) => socket.write(sized(Buffer.concat(parts)));
  send(ints(0, 0, 0, 40_000, 0, 0), sized(Buffer.alloc(16)));
  await once(socket, "data");
  for (const [path, data, flags] of nodes) {
    send(ints(1, CREATE), sized(path), sized(data), ints(1, 31), sized("world"), sized("anyone"), ints(flags));
    const [reply] = await once(socket, "data");
    assert.equal(reply.readInt32BE(16), 0);
  }
  const pings = setInterval(() => send(ints(-2, PING)), 1000);
  return socket.resume().on("close", () => clearInterval(pings));
}

export async function anOperatorEndsAHungZooKeeperHolder({ base, zookeeperPort }) {
  const hung = await client(zookeeperPort, [
    ["/report", "", 0],
    ["/report/_c_f1-lock-", ODD, EPHEMERAL_SEQUENTIAL],
  ]);
  const next = await client(zookeeperPort, [["/report/_c_0a-lock-", "web-4", EPHEMERAL_SEQUENTIAL]]);
  await visit(`${base}/#/locks`);
  await link("ephemeral nodes").press("Enter");
  await sees("2 nodes, oldest first");
  await button("Close session…").first().press("Enter");
  await page.keyboard.type("it hangs");
  await confirm("Close session", "Closed the session of ZooKeeper client on 127.0.0.1");
  await until("the holder to be disconnected", () => hung.closed);
  await sees("1 node, oldest first");
  await sees('lost: an operator closed its session ("it hangs")', row("_c_f1-lock-0000000000"));
  await sees(/^Times are local, UTC[+-]\d\d:\d\d/);
  await audit("zookeeper");
  assert.ok(!next.closed);
  next.end();
}

export async function aNodeOffersOnlyWhatWorks({ base, zookeeperPort, put }) {
  const creator = await client(zookeeperPort, [
    ["/brokers", "all", 0],
    ["/brokers/1", "web-1", 0],
  ]);
  const offers = async (key, title) => {
    await visit(`${base}/#/keys/${encodeURIComponent(key)}`);
    await heading(title);
    // The page learns of the tree with its next overview.
    if (key === "zk/brokers") await sees("Only ZooKeeper's clients can write this node.");
    return page.getByRole("button", { name: /^(New key|Edit|Delete…|Restore…)$/ }).allInnerTexts();
  };
  await put("zkp/plain", "1");
  assert.deepEqual(await offers("zkp/plain", "plain version 1"), ["New key", "Edit", "Delete…"]);
  assert.deepEqual(await offers("zk/brokers", "brokers version"), []);
  assert.deepEqual(await offers("zk/brokers/1", "1 version 1"), ["Delete…"]);
  await button("Delete…").press("Enter");
  await sees("Only a ZooKeeper client can create the node again");
  await confirm("Delete", "Deleted zk/brokers/1");
  assert.deepEqual(await offers("zk/brokers/1", "1 deleted"), []);
  creator.end();
}
