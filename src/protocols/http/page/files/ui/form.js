// Dialogs with fields. Typed text is never dropped without a question, and only the user who typed
// it sees it.

import { html, render } from "../lit/lit-html.js";
import { element, state } from "../core/state.js";

/**
 * The forms that are open, or that wait for their users to sign in again.
 * @type {Set<Form>}
 */
const forms = new Set();

/** @type {string | undefined} */
let presentUser;

/**
 * Shows this user's forms, and hides the others.
 * @param {string | undefined} user A `userId`, or none during a sign-in.
 */
export function showFormsOf(user) {
  presentUser = user;
  forms.forEach((form) => form.place());
}

addEventListener("beforeunload", (event) => [...forms].some((form) => form.isUnsaved()) && event.preventDefault());
addEventListener("refreshed", () => forms.forEach((form) => form.dialog.open && form.onRefresh()));

export class Form {
  #isAsking = false;
  #view;
  #owner;

  /**
   * @param {string} label @param {string | undefined} owner A `userId`.
   * @param {() => unknown} view @param {() => unknown} onRefresh Runs while the form is shown.
   */
  constructor(label, owner, view, onRefresh) {
    this.#view = view;
    this.#owner = owner;
    this.onRefresh = onRefresh;
    this.dialog = Object.assign(document.createElement("dialog"), { ariaLabel: label });
    this.dialog.addEventListener("cancel", (event) => {
      event.preventDefault();
      this.leave();
    });
    // Browsers ignore the objection to a second Esc.
    this.dialog.addEventListener("close", () => this.place());
    for (const type of ["input", "submit"]) this.dialog.addEventListener(type, () => (this.#isAsking = false), true);
    this.draw();
    /** The text that the form began with, or that the cluster has since. */
    this.saved = this.typed();
  }

  typed() {
    /** @type {NodeListOf<HTMLInputElement>} */
    const fields = this.dialog.querySelectorAll("textarea, input:not([type=checkbox])");
    return JSON.stringify([...fields].map((field) => field.value));
  }

  isUnsaved() {
    return this.typed() !== this.saved;
  }

  /** A form that was closed before still has the text in its fields. */
  open() {
    forms.add(this);
    this.draw();
    this.place();
  }

  close() {
    forms.delete(this);
    this.#isAsking = false;
    this.place();
  }

  /** Closes the form, or asks first. */
  leave() {
    if (!this.isUnsaved()) return this.close();
    this.#isAsking = true;
    this.draw();
    element(".question button", this.dialog)?.focus();
  }

  /** Puts the form on the screen if it belongs there, and otherwise takes it off. */
  place() {
    const isOwn = !this.#owner || this.#owner === presentUser || !state.user?.enforced;
    if (!forms.has(this) || presentUser === undefined || !isOwn) {
      this.dialog.close();
      this.dialog.remove();
    } else if (!this.dialog.open) {
      if (!this.dialog.isConnected) document.body.append(this.dialog);
      this.dialog.showModal();
    }
  }

  draw() {
    render([this.#view(), this.#isAsking ? this.#question() : ""], this.dialog);
  }

  #question() {
    const goOn = () => {
      this.#isAsking = false;
      this.draw();
      element("textarea, input", this.dialog)?.focus();
    };
    return html`<footer class="question row">
      <strong class="grow" role="alert">Discard what you typed?</strong>
      <button class="primary" @click=${goOn}>Keep editing</button>
      <button class="risky" @click=${() => this.close()}>Discard</button>
    </footer>`;
  }
}
