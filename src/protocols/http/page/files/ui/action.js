// Actions that change the cluster. A dialog shows the effect and the equivalent command first.

import { html, nothing } from "../lit/lit-html.js";
import { obstacle } from "../core/rights.js";
import { element, now, redraw, reload, state, userId } from "../core/state.js";
import { Attempts } from "./attempts.js";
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
        .then(reload, (error) => confirm(action(), owner, error));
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

/** @param {string} result @param {string | undefined} owner */
function report(result, owner) {
  state.notice = { text: result, wall: now(), owner };
  redraw();
  element("#notice")?.focus();
  reload();
}

/**
 * @param {Action} action @param {string | undefined} owner
 * @param {unknown} [error] The failure of an immediate attempt.
 */
function confirm(action, owner, error) {
  /** @type {Params} */
  let fields = {};
  let body = action.body;
  let isBusy = false;
  let isFollowing = false;
  let success = "";
  const attempts = new Attempts();
  /** @param {string} result @param {string} typed The form's text at that attempt. */
  const finish = (result, typed) => {
    attempts.succeeded();
    form.saved = typed;
    if (form.isUnsaved()) success = `${result}. What you typed after that isn't saved.`;
    else form.close();
    report(result, owner);
  };
  const catchUp = async () => {
    const found = await attempts.findSuccess();
    if (found && !isBusy) return finish(found.result, found.typed);
    const fresh = (await action.follow?.()) ?? body;
    // The user's own change must not look like somebody else's.
    if (!isBusy) body = fresh;
  };
  const follow = async () => {
    if (isFollowing || isBusy) return;
    isFollowing = true;
    // The page's banner reports a failed read, and the next refresh tries again.
    await catchUp().catch(() => {});
    isFollowing = false;
    form.draw();
  };
  /** @param {Event} event */
  const input = (event) => {
    fields = fieldsOf(event);
    form.draw();
  };
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    if (isBusy) return;
    isBusy = true;
    success = "";
    attempts.began();
    input(event);
    const typed = form.typed();
    try {
      finish(await action.send(fields), typed);
    } catch (error) {
      attempts.failed(error, typed);
      form.open();
    }
    isBusy = false;
    form.draw();
  };
  const view = () =>
    html`<form @submit=${submit} @input=${input}>
      <h2>${action.title}</h2>
      ${body} ${action.review?.(fields)} ${command(action.command(fields))} ${attempts.problems().map(failure)}
      ${success && html`<p role="status">${success}</p>`}
      <footer class="row">
        <small class="grow">${action.final ? "Nobody can undo this." : ""}</small>
        <button type="button" autofocus @click=${() => form.leave()}>Cancel</button>
        <button class=${action.final ? "danger" : "primary"} aria-disabled=${isBusy}>${action.verb}</button>
      </footer>
    </form>`;
  const form = new Form(action.title, owner, view, follow);
  if (error) attempts.failed(error, form.typed());
  form.open();
  void follow();
}
