// Draws the shop's state, and sends the buttons' commands. Elements are updated in place, so that
// buttons keep their focus and orders can glide from one service to the next.

/**
 * @typedef {{id: string, about: string, steps: string[], outcome: string | null,
 *   repeats: number}} Order
 * @typedef {{wanted: number, kills: number, twice: number, faults: string[],
 *   verdict: string | null, leader: string | null, down: string[],
 *   members: Record<string, string>, workers: Record<string, number>,
 *   services: {name: string, done: number, undone: number}[], orders: Order[],
 *   events: {at: number, kind: string, text: string}[]}} State
 */

const EVERY_MS = 200;
/** Each step's title, and the words for its effect and for the opposite. */
const STEPS = [
  ["Reserve the item", "reserved", "released"],
  ["Charge the card", "charged", "refunded"],
  ["Write the invoice", "written", "cancelled"],
  ["Ship the parcel", "shipped", "refused"],
];

/** @param {string} selector @param {ParentNode} parent */
const find = (selector, parent = document) => /** @type {HTMLElement} */ (parent.querySelector(selector));

/** @param {string} selector @param {string | number} text @param {ParentNode} [parent] */
function write(selector, text, parent) {
  const element = find(selector, parent);
  if (element.textContent !== String(text)) element.textContent = String(text);
}

/**
 * Returns an item of a list, and adds it from a template if it is the next one.
 * @param {string} list @param {number} index @param {string} template
 */
function item(list, index, template) {
  const parent = find(list);
  if (!parent.children[index])
    parent.append(/** @type {HTMLTemplateElement} */ (find(template)).content.cloneNode(true));
  return /** @type {HTMLElement} */ (parent.children[index]);
}

/** @param {HTMLElement} row @param {string} name @param {string} note @param {State} state */
function drawProcess(row, name, note, state) {
  const isDown = state.down.includes(name);
  row.classList.toggle("down", isDown);
  write("b", name, row);
  write(".note", isDown ? "killed" : note, row);
  const button = find("button", row);
  button.dataset.do = name;
  button.ariaLabel = `kill -9 ${name}`;
  button.toggleAttribute("disabled", isDown);
}

/** @param {State} state */
function drawFleet(state) {
  Object.entries(state.members).forEach(([name, address], index) => {
    const role = state.down.includes(name) ? "down" : name === state.leader ? "leads" : "follows";
    drawProcess(item("#members", index, "#process"), name, state.leader ? role : "votes", state);
    find(`#arc-${name}`).setAttribute("class", role);
    if (role !== "down") find("#runs").setAttribute("href", `http://${address}/#/runs`);
  });
  const total = Object.values(state.workers).reduce((sum, shares) => sum + shares, 0);
  Object.entries(state.workers).forEach(([name, shares], index) => {
    const row = item("#workers", index, "#worker");
    drawProcess(row, name, `${shares} shares`, state);
    find("progress", row).setAttribute("value", String(shares / (total || 1)));
  });
  state.services.forEach(({ name, done, undone }, index) => {
    const [title, did, undid] = STEPS[index] ?? [];
    const card = item("#services", index, "#service");
    drawProcess(card, name, `${done} ${did} · ${undone} ${undid}`, state);
    write("h2", `${index + 1}. ${title}`, card);
  });
}

/**
 * Moves an open order's chip to the service that it waits for.
 * @param {Order} order
 */
function drawChip({ id, steps, outcome }) {
  const isUndoing = steps.includes("refused");
  const lane = document.querySelectorAll(".lane")[isUndoing ? steps.lastIndexOf("done") : steps.indexOf("open")];
  const known = document.getElementById(`chip-${id}`);
  if (outcome || !lane) return known?.remove();
  if (known?.parentElement === lane) return;
  const chip = known ?? Object.assign(document.createElement("span"), { id: `chip-${id}`, textContent: id });
  chip.className = isUndoing ? "chip back" : "chip";
  lane.append(chip);
}

/** @param {State} state */
function drawOrders({ orders, wanted }) {
  for (let index = 0; index < Math.max(wanted, 100); index++) {
    const [tile, order] = [item("#orders", index, "#order"), orders[index]];
    write("b", index + 1, tile);
    if (!order) continue;
    // The list follows new orders, unless the user points at it.
    const list = find("#orders");
    if (!tile.title && !list.matches(":hover")) list.scrollTop = tile.offsetTop + tile.offsetHeight - list.clientHeight;
    tile.className = `${order.outcome ?? "open"} ${order.repeats ? "again" : ""}`;
    tile.title = `${order.about}: ${order.outcome ?? "running"}`;
    tile.querySelectorAll("i").forEach((dot, step) => (dot.className = order.steps[step] ?? ""));
    drawChip(order);
  }
}

/** @param {State} state */
function status({ faults, verdict, orders, leader, wanted }) {
  const ended = orders.filter((order) => order.outcome).length;
  if (faults.length) return `Wrong: ${faults[0]}`;
  if (verdict) return `The demo ${verdict}. The terminal has the details.`;
  if (!wanted) return "Starting the shop…";
  if (!leader) return "The cluster has no leader. Orders wait until it has elected one.";
  if (ended < wanted) return `${ended} of ${wanted} orders have ended. Killed processes restart after a few seconds.`;
  return `All ${ended} orders have ended. Each effect happened once, and each refused order was undone.`;
}

/** @param {State} state */
function draw(state) {
  write("#status", status(state));
  write("#shipped", state.orders.filter((order) => order.outcome === "done").length);
  write("#refunded", state.orders.filter((order) => order.outcome === "undone").length);
  write("#kills", state.kills);
  write("#twice", state.twice);
  drawFleet(state);
  drawOrders(state);
  state.events.toReversed().forEach(({ at, kind, text }, index) => {
    const row = item("#events", index, "#event");
    row.className = kind;
    write("time", `${at.toFixed(0)} s`, row);
    write("span", text, row);
  });
}

async function follow() {
  /** @type {State | null | "gone"} */
  const state = await fetch("state")
    .then((answer) => answer.json())
    .catch(() => "gone");
  if (state === "gone") write("#status", "The demo has stopped. scripts/demo-orders starts it again.");
  else if (state) draw(state);
  if (state === "gone" || state?.verdict) document.querySelectorAll("button").forEach((one) => (one.disabled = true));
  else setTimeout(follow, EVERY_MS);
}

document.addEventListener("click", ({ target }) => {
  if (target instanceof HTMLElement && target.dataset.do) void fetch(`do/${target.dataset.do}`, { method: "POST" });
});
void follow();
write("#definition", await (await fetch("order.toml")).text());

export {};
