// Creates and edits keys. If somebody else writes first, the user compares both texts and decides.

import { html } from "../lit/lit-html.js";
import { hasStatus } from "../core/api.js";
import { keyName } from "../core/format.js";
import { withLineEnds } from "../core/lines.js";
import { state } from "../core/state.js";
import { authorInWords } from "../ui/text.js";
import { markedValue } from "../ui/value.js";
import { replaceCommand } from "./key-commands.js";
import { expiryNote } from "./key-lifetime.js";
import { nextVersion, readVersions, write } from "./key-writes.js";

/**
 * Names the state that a consent refers to, so that a further write voids the consent.
 * @param {Partial<Key>} key
 */
const stateOf = (key) => (key.deleted ? "deleted" : String(key.mod_revision));

/** @param {Partial<Key>} one @param {Partial<Key>} other */
const isNewer = (one, other) => (one.mod_revision ?? 0) > (other.mod_revision ?? 0);

/** The versions that a typed text builds on, and competes with. */
class Draft {
  /**
   * The newest version that the user has opened or saved.
   * @type {Partial<Key>}
   */
  base;
  /** @type {Partial<Key> | undefined} */
  #newest;

  /** @param {Partial<Key>} base */
  constructor(base) {
    this.base = base;
  }

  /** Somebody else's version, if it has replaced the base. */
  get rival() {
    const newest = this.#newest;
    if (!newest || stateOf(newest) === stateOf(this.base)) return undefined;
    return this.base.deleted || isNewer(newest, this.base) ? newest : undefined;
  }

  async refresh() {
    const { versions, revision } = await readVersions(this.base, 1);
    const { key, key_base64 } = this.base;
    this.#newest = versions[0] ?? { key, key_base64, deleted: true, mod_revision: revision };
  }

  /** @param {Params} fields */
  target({ replaces }) {
    return this.rival && replaces === stateOf(this.rival) ? this.rival : this.base;
  }

  /** @param {Params} fields */
  async save(fields) {
    const target = this.target(fields);
    const value = withLineEnds(fields.value ?? "", this.base.value ?? "");
    /** @param {Partial<Key>} written */
    const done = (written) => {
      if (this.base.deleted || isNewer(written, this.base)) this.base = { ...written, value };
      return target.deleted ? `Created ${keyName(target)}` : `Saved version ${written.version} of ${keyName(target)}`;
    };
    try {
      return await write(target, value, done);
    } catch (error) {
      // The refusal is reported even if the comparison can't be read.
      if (hasStatus(error, 412)) await this.refresh().catch(() => {});
      throw error;
    }
  }

  /** @param {Params} fields */
  comparison({ value = this.base.value ?? "", replaces }) {
    const { rival } = this;
    if (!rival) return "";
    const author = rival.author ? ` (${authorInWords(rival.author)})` : "";
    const news = rival.deleted
      ? `The key was deleted meanwhile${author}.`
      : `The key has version ${rival.version} now${author}. Your text would change it as marked.`;
    const consent = rival.deleted
      ? "Create it again with my text, as a permanent key"
      : `Replace version ${rival.version} with my text`;
    return html`<div>
        <p class="warning" role="status">${news}</p>
        ${rival.deleted ? "" : markedValue({ value: withLineEnds(value, this.base.value ?? "") }, rival)}
      </div>
      <label class="row"
        ><input
          type="checkbox"
          name="replaces"
          value=${stateOf(rival)}
          .checked=${replaces === stateOf(rival)}
          required
        />${consent}</label
      >`;
  }
}

const valueField = (value = "") =>
  html`<label class="field"
    ><b>Value</b><textarea name="value" rows="8" autofocus spellcheck="false" .value=${value}></textarea>
  </label>`;

/** @param {string} folder */
const nameField = (folder) =>
  html`<label class="field"
    ><b>Name</b
    ><input name="key" required autofocus autocomplete="off" autocapitalize="off" spellcheck="false" .value=${folder}
  /></label>`;

/** @param {string} folder @returns {Action} */
export function create(folder) {
  const revision = state.overview?.cluster.revision;
  /** @param {string} key */
  const draftOf = (key) => new Draft({ key, deleted: true, mod_revision: revision });
  let sent = draftOf(folder);
  /** @param {Params} fields */
  const draft = ({ key = folder }) => (key === sent.base.key ? sent : draftOf(key));
  const body = [nameField(folder), valueField()];
  return {
    title: "New key",
    body,
    follow: async () => (sent.rival ? sent.refresh().then(() => body) : body),
    review: (fields) => draft(fields).comparison(fields),
    verb: "Create",
    command: (fields) => replaceCommand(draft(fields).target(fields), fields.value ?? ""),
    send: (fields) => (sent = draft(fields)).save(fields),
  };
}

/** @param {Key} key @returns {Action} */
export function edit(key) {
  const draft = new Draft(key);
  /** @param {unknown} note */
  const body = (note) => html`${note}${valueField(key.value)}`;
  return {
    title: `Edit ${keyName(key)}`,
    body: body(""),
    follow: () => Promise.all([expiryNote(key), draft.refresh()]).then(([note]) => body(note)),
    review: (fields) => draft.comparison(fields),
    get verb() {
      return `Save as version ${nextVersion(draft.rival ?? draft.base)}`;
    },
    command: (fields) => replaceCommand(draft.target(fields), fields.value ?? key.value),
    send: (fields) => draft.save(fields),
  };
}
