// The menu beside the user's name.

import { html } from "../lit/lit-html.js";
import { token } from "../core/api.js";
import { shown } from "../core/format.js";
import { lettersOff } from "../core/settings.js";
import { redraw, state } from "../core/state.js";
import { closeDialogs, openDialog } from "../ui/dialog.js";
import { explainKeys } from "./keyboard.js";
import { askToSignIn, signOut } from "./sign-in.js";

export const userName = () =>
  state.user?.machine
    ? "The machine's token"
    : shown(state.user?.principal ?? "") || (state.user?.enforced ? "Not signed in" : "");

/** @param {string} label @param {() => void} chosen */
function item(label, chosen) {
  const click = () => {
    closeDialogs();
    chosen();
  };
  return html`<button type="button" @click=${click}>${label}</button>`;
}

/** @param {{target: HTMLInputElement}} event */
function switchLetters({ target }) {
  lettersOff.set(target.checked ? "" : "true");
  redraw();
}

export function openMenu() {
  const { enforced, roles = [] } = state.user ?? {};
  const view = () =>
    html`<form>
      <div>
        <strong>${userName()}</strong>
        <p>
          <small
            >${enforced ? `Roles: ${shown(roles.join(", ")) || "none"}` : "Roles are off: each client that gets in may do everything."}</small
          >
        </p>
      </div>
      <label class="row"
        ><input type="checkbox" .checked=${!lettersOff.get()} @change=${switchLetters} />Single-letter keys</label
      >
      ${item("Keyboard shortcuts", explainKeys)}
      ${token.get() ? item("Sign out", signOut) : enforced ? item("Sign in", askToSignIn) : ""}
    </form>`;
  openDialog("Menu", view, "menu");
}
