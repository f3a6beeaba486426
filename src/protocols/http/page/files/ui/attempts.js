// The attempts to perform one action. A refusal says nothing about an earlier attempt whose outcome
// is unknown, so that doubt stays until a read or a success ends it.

import { Unknown, hadNoEffect } from "../core/api.js";

const NO_ANSWER = "The outcome is unknown. The change may still have happened: check before you try again.";

export class Attempts {
  /** @type {{typed: string, error: Unknown}[]} */
  #doubts = [];
  #refusal = "";

  /** @param {unknown} error @param {string} typed The form's text at the attempt. */
  failed(error, typed) {
    if (hadNoEffect(error)) this.#refusal = /** @type {Error} */ (error).message;
    else this.#doubts.push({ typed, error: error instanceof Unknown ? error : new Unknown(NO_ANSWER) });
  }

  began() {
    this.#refusal = "";
  }

  succeeded() {
    this.#refusal = "";
    this.#doubts = [];
  }

  /** Reads what became of the attempts in doubt, and returns one that has succeeded. */
  async findSuccess() {
    for (const doubt of [...this.#doubts]) {
      const result = await doubt.error.check?.();
      if (!this.#doubts.includes(doubt)) continue;
      if (result) return { result, typed: doubt.typed };
      if (result !== false) continue;
      this.#doubts = this.#doubts.filter((other) => other !== doubt);
      this.#refusal ||= "The key has changed meanwhile. Nothing was written.";
    }
  }

  /** Says what is known, in sentences. */
  problems() {
    const doubt = this.#doubts.at(-1)?.error.message;
    if (!doubt) return [this.#refusal];
    const cause = this.#refusal.replace(/[;.] nothing was \w+/i, "");
    return [doubt, cause && `Another attempt was refused: ${cause}`];
  }
}
