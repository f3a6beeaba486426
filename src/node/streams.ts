// Follows keys and elections.

import { callUntil, run, type Handle } from "./engine";
import { decodeKey, type Key } from "./kv";
import { checked, type Abortable } from "./options";

/** All watched keys. It replaces everything that the watch reported before. */
export interface State {
  type: "state";
  keys: Map<string, Buffer>;
  /** The exact keys with their values, for keys that aren't text. */
  pairs: [Buffer, Buffer][];
  /** The keys that belong to locks and elections. */
  claims: Set<string>;
  revision: number;
  last: true;
}

interface Marks {
  /** True if the key belongs to a lock or an election. */
  claim: boolean;
  /** True if no more changes of this revision follow, so that a watch can resume after it. */
  last: boolean;
}

export interface Put extends Key, Marks {
  type: "put";
  value: Buffer;
  revision: number;
}

export interface Delete extends Key, Marks {
  type: "delete";
  revision: number;
}

export type Change = State | Put | Delete;

export type NativeChange =
  | { type: "state"; keys: [Buffer, Buffer][]; claims: Buffer[]; revision: number }
  | ({ type: "put" | "delete"; key: Buffer; value: Buffer; revision: number } & Marks);

export function toChange(change: NativeChange): Change {
  if (change.type === "state") {
    const keys = new Map(change.keys.map(([key, value]) => [key.toString(), value]));
    const claims = new Set(change.claims.map(String));
    return { ...change, keys, pairs: change.keys, claims, last: true };
  }
  const { type, value, ...rest } = decodeKey(change);
  return type === "put" ? { type, value, ...rest } : { type, ...rest };
}

/** Yields the items of a native stream until the signal aborts or the client is closed. */
export async function* follow<T>(
  operation: string,
  args: object,
  options: Abortable,
): AsyncGenerator<T, void> {
  const { signal, ...rest } = checked(options);
  const on = run<Handle>(operation, { ...rest, ...args });
  try {
    for (let seen = 0; ; seen++) {
      const batch = await callUntil<T[]>("next", { on, seen }, signal);
      if (batch === null) return;
      yield* batch;
    }
  } finally {
    run("stop", { on });
  }
}
