// Reads and writes keys.

import { fences } from "./blocks";
import { call, type Handle } from "./engine";
import { checked, type Data, type ListOptions, type PutOptions } from "./options";
import { del, put, type Comparison, type Operation } from "./txn";

export interface Key {
  /** The key, decoded as UTF-8. */
  key: string;
  /** The exact key, for keys that aren't text. */
  keyBytes: Buffer;
}

export interface Entry extends Key {
  value: Buffer;
  version: number;
  createRevision: number;
  modRevision: number;
  /** The id of the session that the key is bound to. */
  session: string | null;
  /** True if the key belongs to a lock or an election. */
  claim: boolean;
}

export interface PutResult extends Key {
  revision: number;
}

export interface Txn {
  when?: readonly Comparison[];
  then?: readonly Operation[];
  otherwise?: readonly Operation[];
}

export interface TxnResult<Put = PutResult> {
  /** True if all comparisons held. */
  succeeded: boolean;
  revision: number;
  /** For each operation, what the `kv` call of that name returns. */
  results: (Put | number | Buffer | null)[];
}

type NativePut = { key: Buffer; revision: number };
type NativeEntry = Pick<Entry, "value" | "version" | "session" | "claim"> & {
  key: Buffer;
  create_revision: number;
  mod_revision: number;
};

export function decodeKey<T extends { key: Buffer }>({ key, ...rest }: T): Key & Omit<T, "key"> {
  return { key: key.toString(), keyBytes: key, ...rest };
}

function toEntry({ create_revision, mod_revision, ...rest }: NativeEntry): Entry {
  return { ...decodeKey(rest), createRevision: create_revision, modRevision: mod_revision };
}

function writing(on: Handle, request: object): object {
  return { ...request, on, under: fences() };
}

/** The keys of the cluster. Reads are linearizable. */
export class Kv {
  constructor(private readonly on: Handle) {}

  /** Returns the value, or null if the key is absent. */
  get(key: Data): Promise<Buffer | null> {
    return call("get", { on: this.on, key });
  }

  /** Returns the value with its version and revisions, or null if the key is absent. */
  async entry(key: Data): Promise<Entry | null> {
    const entry = await call<NativeEntry | null>("entry", { on: this.on, key });
    return entry && toEntry(entry);
  }

  /** Returns all keys with this prefix, in order and at one revision. */
  async list(prefix: Data, options: ListOptions = {}): Promise<Entry[]> {
    const args = { ...checked(options), on: this.on, prefix };
    return (await call<NativeEntry[]>("list", args)).map(toEntry);
  }

  /** Writes a key. */
  async put(key: Data, value: Data, options?: PutOptions): Promise<PutResult> {
    return decodeKey(await call<NativePut>("write", writing(this.on, put(key, value, options))));
  }

  /** Deletes a key, or all keys with a prefix except claims. Returns their number. */
  delete(key: Data | { prefix: Data }): Promise<number> {
    return call("write", writing(this.on, del(key)));
  }

  /** Does `then` if all comparisons hold, else `otherwise`, in one revision. */
  async txn(txn: Txn): Promise<TxnResult> {
    const answer = await call<TxnResult<NativePut>>("txn", writing(this.on, checked(txn)));
    const results = answer.results.map((one) =>
      one !== null && typeof one === "object" && "key" in one ? decodeKey(one) : one,
    );
    return { ...answer, results };
  }
}
