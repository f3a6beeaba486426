// A way from the browser to a member, on which answers can fail to arrive.

import { EventEmitter, once } from "node:events";
import { createServer, request } from "node:http";
import { freePorts } from "./members.js";

/** Every request reaches the member. `withhold` chooses those whose answers wait for `deliver`. */
export async function wayTo(member) {
  let isWithheld = () => false;
  const network = new EventEmitter().setMaxListeners(0);
  const server = createServer((asked, answer) => {
    const { method, url, headers } = asked;
    const passage = isWithheld(asked) && once(network, "deliver");
    const forwarded = request(member.base + url, { method, headers, agent: false }, async (given) => {
      given.on("error", () => answer.destroy());
      await passage;
      given.pipe(answer.writeHead(given.statusCode, given.headers));
    });
    asked.pipe(forwarded.on("error", () => answer.destroy()));
  });
  const [port] = await freePorts(1);
  await once(server.listen(port, "127.0.0.1"), "listening");
  return {
    base: `http://127.0.0.1:${port}`,
    withhold: (choose) => (isWithheld = choose),
    /** Lets new answers pass. The withheld ones stay lost. */
    heal: () => (isWithheld = () => false),
    deliver: () => network.emit("deliver"),
    close: () => server.close().closeAllConnections(),
  };
}
