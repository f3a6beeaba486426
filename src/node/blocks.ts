// Lists the blocks around the running code: the functions that run under a lock. Their locks fence
// its writes. Promises, timers and callbacks inherit the list, and may outlive its blocks.

import { AsyncLocalStorage } from "node:async_hooks";
import { engine, type Handle } from "./engine";

export interface Claim {
  name: Buffer;
  token: number;
  /** False for shared locks and semaphores. */
  exclusive: boolean;
}

export interface Block {
  lock: { readonly held: boolean };
  handle: Handle;
  /** Names the cluster. */
  cluster: string;
  claims: Claim[];
}

/** Calls a function in a block's context. */
export type Inside = <T>(work: () => T) => T;

/** The innermost block is last. */
const storage = new AsyncLocalStorage<readonly Block[]>();
/** The number of blocks that may still fence a write. */
let fencing = 0;
/** A lost block fences for as long as a timer or a promise has it in its context. */
const lostBlocks = new FinalizationRegistry(stopFencing);

function stopFencing(): void {
  // Before Node 24, the storage slows all promises of the program down.
  if (--fencing === 0) storage.disable();
}

export function enclosing(): readonly Block[] {
  return storage.getStore() ?? [];
}

/** The locks that fence a write. The engine skips those that no longer apply. */
export function fences(): Handle[] | undefined {
  return storage.getStore()?.map((block) => block.handle);
}

/** Makes a block's context. `wasLost` resolves when the lock's release is complete. */
export function enter(block: Block, wasLost: Promise<boolean>): Inside {
  const outer = enclosing().filter(({ handle }) => engine().alsoFences(handle, block.handle));
  const blocks = [...outer, block];
  fencing++;
  void wasLost.then((isLost) => (isLost ? lostBlocks.register(block, null) : stopFencing()));
  return (work) => storage.run(blocks, work);
}

/**
 * Calls `work` as if no lock enclosed it, and returns its result. Its writes aren't fenced, nor are
 * those of the promises and timers that it starts. A lock's own `kv` stays fenced.
 */
export function unfenced<T>(work: () => T): T {
  return storage.getStore() ? storage.run([], work) : work();
}
