// Warns when a function waits for a lock under which it runs.

import { enclosing } from "./blocks";

/**
 * Warns of a certain deadlock. Returns a warning that applies only if the claim queues. `name` is
 * the program's own argument, which the engine checks later.
 */
export function warnIfNested(cluster: string, name: unknown, isShared: boolean): string | null {
  if (typeof name !== "string" && !ArrayBuffer.isView(name)) return null;
  const held = enclosing()
    .filter((block) => block.cluster === cluster && block.lock.held)
    .flatMap((block) => block.claims)
    .filter((claim) => claim.name.equals(Buffer.from(name as string)));
  if (held.length === 0) return null;
  const cause = `a function waits for the lock "${name}" while it holds it`;
  const warning = `${cause}; locks aren't reentrant, so pass the lock on`;
  if (isShared && !held.some((claim) => claim.exclusive)) return warning;
  process.emitWarning(warning, "RingfenceWarning");
  return null;
}
