// Modal dialogs. The browser keeps the focus inside, and returns it when the dialog closes.

import { html, render } from "../lit/lit-html.js";

/**
 * The forms that were open when a login ended. Only the same user gets them back.
 * @type {{principal: string, dialogs: HTMLDialogElement[]} | undefined}
 */
let suspended;

/**
 * A dialog that was closed before still has the text in its fields.
 * @param {HTMLDialogElement} dialog
 */
function show(dialog) {
  if (dialog.open || suspended?.dialogs.includes(dialog)) return;
  document.body.append(dialog);
  dialog.showModal();
}

addEventListener("refreshed", () => {
  for (const dialog of document.querySelectorAll("dialog[open]")) dialog.dispatchEvent(new Event("refreshed"));
});

/**
 * Opens a dialog, which `draw` updates.
 * @param {string} label @param {() => unknown} view
 */
export function openDialog(label, view, kind = "") {
  const dialog = Object.assign(document.createElement("dialog"), { className: kind, ariaLabel: label });
  // A click outside closes the menu and the finder. It must not discard a form.
  if (kind) dialog.addEventListener("click", ({ target }) => target === dialog && dialog.close());
  dialog.addEventListener("close", () => dialog.open || dialog.remove());
  const draw = () => void render(view(), dialog);
  draw();
  show(dialog);
  return {
    draw,
    close: () => dialog.close(),
    reopen: () => show(dialog),
    /** @param {() => unknown} listener Runs after each refresh, while the dialog is open. */
    onRefresh: (listener) => dialog.addEventListener("refreshed", listener),
  };
}

export const closeDialogs = () => document.querySelectorAll("dialog").forEach((dialog) => dialog.close());

/**
 * Closes the dialogs until this user has signed in again.
 * @param {string} principal
 */
export function suspendDialogs(principal) {
  const dialogs = [...document.querySelectorAll("dialog")].filter((dialog) => dialog.open && !dialog.className);
  if (dialogs.length) suspended = { principal, dialogs };
  closeDialogs();
}

/** @param {string} principal */
export function resumeDialogs(principal) {
  if (suspended?.principal !== principal) return;
  const { dialogs } = suspended;
  suspended = undefined;
  dialogs.forEach(show);
}

/**
 * Opens a dialog that only explains.
 * @param {string} title @param {unknown} body
 */
export const explain = (title, body) =>
  openDialog(
    title,
    () =>
      html`<form>
        <h2>${title}</h2>
        ${body}
        <footer class="row"><button type="button" autofocus @click=${closeDialogs}>Close</button></footer>
      </form>`,
  );

/** @param {Event} event An event that a form handles. */
export const fieldsOf = (event) =>
  /** @type {Params} */ (Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (event.currentTarget))));
