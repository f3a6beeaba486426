// Wraps functions and methods in a lock.

import type { Data } from "./options";

/** A lock's name, or a function that takes it from a call's `this` and arguments. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- The method isn't known yet.
export type LockName = Data | ((this: any, ...args: any[]) => Data | PromiseLike<Data>);

/** Wraps a function, or decorates an `async` method. */
export interface LockDecorator {
  <This, Args extends unknown[], T>(
    work: (this: This, ...args: Args) => T | PromiseLike<T>,
    context?: unknown,
  ): (this: This, ...args: Args) => Promise<T>;
  /** With TypeScript's `experimentalDecorators`. */
  (prototype: object, name: string | symbol, descriptor: PropertyDescriptor): void;
}

/** What the package reflect-metadata adds to `Reflect`. */
interface Metadata {
  getMetadataKeys?(target: object): unknown[];
  getMetadata(key: unknown, target: object): unknown;
  defineMetadata(key: unknown, value: unknown, target: object): void;
}

/** Frameworks keep routes and guards on the function, and Express looks at its `length`. */
function imitate(wrapper: object, work: object): void {
  for (const key of Reflect.ownKeys(work)) {
    if (key === "prototype" || key === "arguments" || key === "caller") continue;
    Object.defineProperty(wrapper, key, Object.getOwnPropertyDescriptor(work, key) ?? {});
  }
  const metadata = Reflect as unknown as Metadata;
  for (const key of metadata.getMetadataKeys?.(work) ?? []) {
    metadata.defineMetadata(key, metadata.getMetadata(key, work), wrapper);
  }
}

export function decorator(
  name: LockName,
  withLock: (name: Data, work: () => unknown) => Promise<unknown>,
): LockDecorator {
  return ((first: unknown, _context?: unknown, descriptor?: PropertyDescriptor) => {
    const work = descriptor ? descriptor.value : first;
    const isClass = typeof work === "function" && /^class\s/.test(String(work));
    if (typeof work !== "function" || isClass || /Generator/.test(work[Symbol.toStringTag])) {
      throw new TypeError("`locked` wraps a function or method that isn't a generator");
    }
    async function locked(this: unknown, ...args: unknown[]) {
      const own = typeof name === "function" ? await name.apply(this, args) : name;
      return await withLock(own, () => work.apply(this, args));
    }
    imitate(locked, work);
    // NestJS' `applyDecorators` ignores the result, so the descriptor itself must change.
    return descriptor ? Object.assign(descriptor, { value: locked }) : locked;
  }) as LockDecorator;
}
