// Buttons that copy text.

import { html } from "../lit/lit-html.js";

/** @param {string} text @param {HTMLElement} button */
async function copy(text, button) {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    // Browsers offer the clipboard API only over HTTPS and on localhost.
    const field = Object.assign(document.createElement("textarea"), { value: text, className: "unseen" });
    button.after(field);
    field.select();
    const isCopied = document.execCommand("copy");
    field.remove();
    button.focus();
    return isCopied;
  }
}

/** @param {string} label @param {string} text */
export function copyButton(label, text, kind = "") {
  /** @param {{target: HTMLElement}} event */
  const click = async ({ target }) => {
    target.textContent = (await copy(text, target)) ? "Copied" : "Can't copy";
    setTimeout(() => (target.textContent = label), 1500);
  };
  return html`<button type="button" class=${kind} aria-live="polite" .textContent=${label} @click=${click}></button>`;
}

/** @param {string} line */
const words = (line) => line.split(/(?<= )/).map((word) => html`<span>${word}</span>`);

/** @param {string} line */
export const command = (line) =>
  html`<div class="command row"><code class="grow">${words(line)}</code>${copyButton("Copy", line, "link")}</div>`;
