// Warns when a function waits for a lock under which it runs.

import { AsyncLocalStorage } from "node:async_hooks";

export interface Claim {
  name: Buffer;
  token: number;
  /** False for shared locks and semaphores. */
  exclusive: boolean;
}

export interface Block {
  /** Names the cluster. */
  cluster: string;
  claims: Claim[];
  isHeld(): boolean;
}

const outerBlocks = new AsyncLocalStorage<Block[]>();
let running = 0;

/** Runs the work of a block. */
export async function within<T>(block: Block, work: () => T | PromiseLike<T>): Promise<T> {
  const outer = outerBlocks.getStore()?.filter((block) => block.isHeld()) ?? [];
  running++;
  try {
    return await outerBlocks.run([...outer, block], work);
  } finally {
    // Before Node 24, the storage slows all promises of the program down.
    if (--running === 0) outerBlocks.disable();
  }
}

/**
 * Warns of a certain deadlock. Returns a warning that applies only if the claim queues. `name` is
 * the program's own argument, which the engine checks later.
 */
export function warnIfNested(cluster: string, name: unknown, isShared: boolean): string | null {
  if (typeof name !== "string" && !ArrayBuffer.isView(name)) return null;
  const held = (outerBlocks.getStore() ?? [])
    .filter((block) => block.cluster === cluster && block.isHeld())
    .flatMap((block) => block.claims)
    .filter((claim) => claim.name.equals(Buffer.from(name as string)));
  if (held.length === 0) return null;
  const cause = `a function waits for the lock "${name}" while it holds it`;
  const warning = `${cause}; locks aren't reentrant, so pass the lock on`;
  if (isShared && !held.some((claim) => claim.exclusive)) return warning;
  process.emitWarning(warning, "RingfenceWarning");
  return null;
}
