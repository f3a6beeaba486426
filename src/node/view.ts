// A live copy of a prefix.

import { call, callUntil, run, type Handle } from "./engine";
import { checked, type Abortable } from "./options";

export interface ViewOptions<T> extends Abortable {
  /** Turns a value's bytes into what the view holds. Default: UTF-8 text. */
  decode?: (value: Buffer) => T;
  /** A key keeps its last good value while `decode` throws for its present one. */
  keepLast?: boolean;
}

/** A key's stored value. With `keepLast`, earlier values follow, and `created` isn't 0. */
type Versions = [created: number, values: Buffer[]];

interface Answer {
  version: number;
  stale: boolean;
  /** Null if this version was seen. */
  pairs: [string, ...Versions][] | null;
}

/** The keys below a prefix, without that prefix. Reads send no request. */
export class View<T> {
  #version = 0;
  #raw = new Map<string, Versions>();
  #values = new Map<string, T>();
  #unreadable = new Map<string, unknown>();

  constructor(
    private readonly on: Handle,
    private readonly decode: (value: Buffer) => T,
  ) {}

  /** True after three seconds without a majority, or if the view has no watch. */
  get stale(): boolean {
    return this.#refresh();
  }

  /** The keys for whose values `decode` threw, each with that error. */
  get unreadable(): ReadonlyMap<string, unknown> {
    this.#refresh();
    return this.#unreadable;
  }

  /** Returns the value, or undefined if the key is absent. */
  get(key: string): T | undefined {
    return this.snapshot().get(key);
  }

  /** Returns all values as of one revision. The result never changes. */
  snapshot(): ReadonlyMap<string, T> {
    this.#refresh();
    return this.#values;
  }

  /** Waits until the view shows this revision, such as that of the caller's own write. */
  async waitFor(revision: number, options: Abortable = {}): Promise<void> {
    if (revision == null) throw new TypeError("`revision` must be an integer");
    await call("view_reach", { on: this.on, revision }, checked(options).signal);
  }

  /** Yields a snapshot now and after each change. A slow reader skips to the newest. */
  async *changes(options: Abortable = {}): AsyncGenerator<ReadonlyMap<string, T>, void> {
    const { signal } = checked(options);
    for (let seen = 0; await callUntil("view_changed", { on: this.on, seen }, signal);) {
      const snapshot = this.snapshot();
      seen = this.#version;
      yield snapshot;
    }
  }

  /** Ends the watch, and any loop over `changes`. The last values stay. */
  close(): void {
    run("view_close", { on: this.on });
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** Returns true if the view is stale. */
  #refresh(): boolean {
    const args = { on: this.on, seen: this.#version };
    const { version, stale, pairs } = run<Answer>("view_read", args);
    if (pairs === null) return stale;
    const [values, unreadable] = [new Map<string, T>(), new Map<string, unknown>()];
    for (const [key, created, raws] of pairs) {
      const [wasCreated, known = []] = this.#raw.get(key) ?? [];
      const isSame = created === wasCreated && raws.every((raw, age) => known[age]?.equals(raw));
      const keeps = isSame || (created !== 0 && created === wasCreated);
      if (keeps && this.#values.has(key)) values.set(key, this.#values.get(key) as T);
      if (isSame && this.#unreadable.has(key)) unreadable.set(key, this.#unreadable.get(key));
      for (const raw of isSame ? [] : raws) {
        try {
          values.set(key, this.decode(raw));
          break;
        } catch (error) {
          if (unreadable.has(key)) continue;
          unreadable.set(key, error);
          process.emitWarning(`a view can't decode "${key}": ${error}`, "RingfenceWarning");
        }
      }
    }
    [this.#version, this.#raw] = [version, new Map(pairs.map(([key, ...rest]) => [key, rest]))];
    [this.#values, this.#unreadable] = [values, unreadable];
    return stale;
  }
}

export async function openView<T>(
  client: Handle,
  prefix: string,
  options: ViewOptions<T>,
): Promise<View<T>> {
  const { signal, decode = (value: Buffer) => value.toString() as T, ...rest } = checked(options);
  if (typeof decode !== "function") throw new TypeError("`decode` must be a function");
  const on = run<Handle>("view", { ...rest, on: client, prefix });
  const view = new View(on, decode);
  try {
    await call("view_reach", { on }, signal);
    if (rest.keepLast) view.snapshot();
  } catch (error) {
    view.close();
    throw error;
  }
  return view;
}
