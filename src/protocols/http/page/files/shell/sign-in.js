// Signing in with a name and a password, or with a token.

import { html } from "../lit/lit-html.js";
import { Refused, ask, hasStatus, read, token } from "../core/api.js";
import { spans } from "../core/rights.js";
import { element, redraw, reload, state } from "../core/state.js";
import { isApart, verdict } from "../core/verdict.js";
import { fieldsOf } from "../ui/dialog.js";
import { ring } from "../ui/icons.js";
import { failure } from "../ui/text.js";

const WHO_AM_I = "/v1/whoami?stale";

/**
 * Set once the user has opened or left the form. Until then the rights decide.
 * @type {boolean | undefined}
 */
let isWanted;
let usesToken = false;
let isBusy = false;
let problem = "";

const seesNothing = () =>
  Boolean(state.user?.enforced && !state.user.principal && !spans("read").length && !spans("lock").length);

/** A member that takes no part signs nobody in, and its page needs no rights. */
export const needsSignIn = () => !(state.overview && isApart(state.overview)) && (isWanted ?? seesNothing());

/**
 * Asks the member for the user's rights, and drops a token that it no longer accepts.
 * @returns {Promise<User>}
 */
export async function identify() {
  const sent = token.get();
  try {
    return await read(WHO_AM_I);
  } catch (error) {
    // Roles are off, and the port serves only the machine token. The form shows the operator's choices.
    if (hasStatus(error, 403)) [isWanted, usesToken, problem] = [true, true, /** @type {Refused} */ (error).message];
    if (!sent || sent !== token.get() || !hasStatus(error, 401)) throw error;
    token.set("");
    const user = await read(WHO_AM_I);
    if (user.enforced) [isWanted, problem] = [true, "Your login has ended. Sign in again."];
    return user;
  }
}

export function askToSignIn() {
  isWanted = true;
  redraw();
}

export function signOut() {
  token.set("");
  state.user = state.notice = undefined;
  askToSignIn();
  reload();
}

function leave() {
  [isWanted, problem] = [false, ""];
  reload();
}

function switchMethod() {
  [usesToken, problem] = [!usesToken, ""];
  redraw();
  element("input")?.focus();
}

/** @param {Params} fields @returns {Promise<string>} */
async function obtainToken({ name = "", password, pasted }) {
  if (pasted === undefined) {
    const body = JSON.stringify({ name: name.trim(), password });
    return (await ask("POST", "/v1/login", body, { "Content-Type": "application/json" })).token;
  }
  const given = pasted.trim().replace(/^Bearer\s+/i, "");
  if (!/^[ -~]+$/.test(given)) throw new Refused(400, "A token has only ASCII characters. Copy it again.");
  await ask("GET", WHO_AM_I, undefined, { Authorization: `Bearer ${given}` });
  return given;
}

/** @param {Event} event */
async function submit(event) {
  event.preventDefault();
  if (isBusy) return;
  [isBusy, problem] = [true, ""];
  redraw();
  try {
    token.set(await obtainToken(fieldsOf(event)));
    [isWanted, state.user] = [undefined, undefined];
    reload();
  } catch (error) {
    problem = error instanceof Refused ? error.message : "The member doesn't answer.";
  }
  isBusy = false;
  redraw();
}

/** @param {string} label @param {string} name @param {string} type @param {string} autocomplete */
const field = (label, name, type, autocomplete) =>
  html`<label class="field"
    ><b>${label}</b
    ><input name=${name} type=${type} autocomplete=${autocomplete} required autocapitalize="off" spellcheck="false"
  /></label>`;

export function signInForm() {
  const { overview } = state;
  const status = overview && `Node ${overview.cluster.answered_by} of ${overview.nodes.length}. ${verdict(overview)}.`;
  const fields = usesToken
    ? html`${field("Token", "pasted", "password", "off")}<small
          ><code>ringfence login NAME --out -</code> prints one.</small
        >`
    : html`${field("Name", "name", "text", "username")}${field("Password", "password", "password", "current-password")}`;
  return html`<main class="sign-in">
    <form @submit=${submit}>
      ${ring(overview?.nodes)}
      <div>
        <h1>Sign in to Ringfence</h1>
        <p class="quiet">${status}</p>
      </div>
      ${fields} ${failure(problem)}
      <button class="primary" aria-disabled=${isBusy}>Sign in</button>
      <footer class="row">
        <small class="grow">${usesToken ? "Stays in this tab" : "Lasts 12 hours, in this tab"}</small
        ><button type="button" class="link" @click=${switchMethod}>Use a ${usesToken ? "password" : "token"}</button>
      </footer>
      <button type="button" class="link" @click=${leave}>Go on without signing in</button>
    </form>
  </main>`;
}
