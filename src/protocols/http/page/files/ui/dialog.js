// Modal dialogs. The browser keeps the focus inside, and returns it when the dialog closes.

import { html, render } from "../lit/lit-html.js";

/**
 * Opens a dialog, which `draw` updates.
 * @param {string} label @param {() => unknown} view
 */
export function openDialog(label, view, kind = "") {
  const dialog = Object.assign(document.createElement("dialog"), { className: kind, ariaLabel: label });
  // A click outside closes the menu and the finder.
  if (kind) dialog.addEventListener("click", ({ target }) => target === dialog && dialog.close());
  dialog.addEventListener("close", () => dialog.remove());
  const draw = () => void render(view(), dialog);
  draw();
  document.body.appendChild(dialog).showModal();
  return { draw };
}

/** Closes the dialogs as Esc would, so a form may object. */
export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog"))
    if (dialog.open && dialog.dispatchEvent(new Event("cancel", { cancelable: true }))) dialog.close();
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
