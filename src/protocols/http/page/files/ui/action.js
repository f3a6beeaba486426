// Actions that change the cluster. A dialog shows the effect and the equivalent command first.

import { html, nothing } from "../lit/lit-html.js";
import { Refused } from "../core/api.js";
import { obstacle } from "../core/rights.js";
import { element, now, redraw, reload, state, userId } from "../core/state.js";
import { command } from "./copy.js";
import { fieldsOf } from "./dialog.js";
import { Form } from "./form.js";
import { failure } from "./text.js";

/**
 * While writes are impossible the button stays focusable, and says why.
 * @param {unknown} label @param {() => Action} action @param {string} kind
 * @param {{name?: string, immediate?: boolean}} options `name` labels an icon. An immediate action
 *   opens its dialog only if it fails.
 */
export function actionButton(label, action, kind = "small", { name, immediate } = {}) {
  const click = () => {
    if (obstacle()) return;
    const owner = userId();
    if (immediate)
      action()
        .send({})
        .then(reload, (error) => confirm(action(), owner, describe(error)));
    else confirm(action(), owner);
  };
  return html`<button
    class=${kind}
    aria-label=${name ?? nothing}
    aria-disabled=${Boolean(obstacle())}
    title=${obstacle() || name || nothing}
    @click=${click}
  >
    ${label}
  </button>`;
}

/** @param {string} hint */
export const reasonField = (hint = "goes into the member's log") =>
  html`<label class="field"
    ><b>Reason</b> <small>${hint}</small
    ><input
      name="reason"
      required
      pattern=".*\\S.*"
      title="A reason needs more than spaces"
      autofocus
      autocomplete="off"
      maxlength="500"
  /></label>`;

/** @param {unknown} error */
const describe = (error) =>
  error instanceof Refused
    ? error.message
    : "The member didn't answer. The change may still have happened: check before you try again.";

/** @param {string} result @param {string | undefined} owner */
function report(result, owner) {
  state.notice = { text: result, wall: now(), owner };
  redraw();
  element("#notice")?.focus();
  reload();
}

/** @param {Action} action @param {string | undefined} owner */
function confirm(action, owner, problem = "") {
  /** @type {Params} */
  let fields = {};
  let isBusy = false;
  let body = action.body;
  let isFollowing = false;
  const follow = async () => {
    if (!action.follow || isFollowing || isBusy) return;
    isFollowing = true;
    // The page's banner reports a failed read, and the next refresh tries again.
    const fresh = await action.follow().catch(() => body);
    isFollowing = false;
    // The user's own change must not look like somebody else's.
    if (!isBusy) body = fresh;
    dialog.draw();
  };
  /** @param {Event} event */
  const input = (event) => {
    fields = fieldsOf(event);
    dialog.draw();
  };
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    if (isBusy) return;
    [isBusy, problem] = [true, ""];
    input(event);
    try {
      const result = await action.send(fields);
      dialog.close();
      report(result, owner);
    } catch (error) {
      [isBusy, problem] = [false, describe(error)];
      dialog.open();
    }
  };
  const view = () =>
    html`<form @submit=${submit} @input=${input}>
      <h2>${action.title}</h2>
      ${body} ${command(action.command(fields))} ${failure(problem)}
      <footer class="row">
        <small class="grow">${action.final ? "Nobody can undo this." : ""}</small>
        <button type="button" autofocus @click=${() => dialog.leave()}>Cancel</button>
        <button class=${action.final ? "danger" : "primary"} aria-disabled=${isBusy}>${action.verb}</button>
      </footer>
    </form>`;
  const dialog = new Form(action.title, owner, view, follow);
  dialog.open();
  void follow();
}
