// Loads the native engine, and turns its calls into promises.

import { addAbortListener } from "node:events";
import { MessageChannel } from "node:worker_threads";
import * as errors from "./errors";

/** A reference to a native client, lock, session or stream. */
export interface Handle {
  readonly native: unique symbol;
}

interface Failure {
  class: keyof typeof errors | "TypeError" | "InvalidArgumentError";
  code: string;
  message: string;
  metadata: Record<string, string>;
}

type Outcome = [Failure | null, unknown];

interface Engine {
  start(number: number, operation: string, args: object): void;
  take(number: number): Outcome;
  cancel(number: number): void;
  run(operation: string, args: object): Outcome;
  check(handle: Handle): Outcome;
  progress(handle: Handle): void;
  alsoFences(outer: Handle, inner: Handle): boolean;
  end(handle: Handle, succeeded: boolean | null): void;
  setWorking(handle: Handle, isWorking: boolean | null): void;
}

// Tools that trace a deployment's files, as Next.js does, find only a plain `require`.
const native: { Engine: new (wake: (number: number) => void) => Engine } =
  // eslint-disable-next-line @typescript-eslint/no-require-imports
  require("./ringfence.node");

const waiting = new Map<number, () => void>();
let lastNumber = 0;
let foregroundCalls = 0;
let started: Engine | undefined;
// The engine never keeps the process alive. This channel does, while the program awaits a call.
// A timer would upset fake timers.
let keepAlive: MessageChannel | undefined;

/** These run at the exit, before the engine releases its locks. */
export const exitHooks: (() => void)[] = [];

/** Starts the engine at its first use, so that importing the package starts nothing. */
export function engine(): Engine {
  if (started) return started;
  started = new native.Engine((number) => waiting.get(number)?.());
  // Unlike "beforeExit", this event also follows process.exit() and uncaught exceptions.
  process.on("exit", () => {
    for (const hook of exitHooks) hook();
    run("exit", {});
  });
  void forwardWarnings();
  return started;
}

async function forwardWarnings(): Promise<never> {
  for (;;) process.emitWarning(await inBackground<string>("log", {}), "RingfenceWarning");
}

export function unwrap<T>([failure, result]: Outcome): T {
  if (failure === null) return result as T;
  const { message, code, metadata } = failure;
  switch (failure.class) {
    case "TypeError":
      throw Object.assign(new TypeError(message), { code });
    case "InvalidArgumentError":
      throw Object.assign(new RangeError(message), { code });
    default:
      throw new errors[failure.class](message, code, metadata);
  }
}

/** Runs an operation that doesn't wait for the cluster. */
export function run<T>(operation: string, args: object): T {
  return unwrap(engine().run(operation, args));
}

/** Runs an operation without keeping the process alive. The signal cancels it. */
export async function inBackground<T>(
  operation: string,
  args: object,
  signal?: AbortSignal,
): Promise<T> {
  signal?.throwIfAborted();
  const number = ++lastNumber;
  const finished = new Promise<void>((resolve) => waiting.set(number, resolve));
  const listener = signal && addAbortListener(signal, () => waiting.get(number)?.());
  try {
    engine().start(number, operation, args);
    await finished;
    signal?.throwIfAborted();
    return unwrap(engine().take(number));
  } finally {
    listener?.[Symbol.dispose]();
    waiting.delete(number);
    engine().cancel(number);
  }
}

/** Runs an operation. The signal cancels it. */
export async function call<T>(operation: string, args: object, signal?: AbortSignal): Promise<T> {
  if (foregroundCalls++ === 0) (keepAlive ??= new MessageChannel()).port1.ref();
  try {
    return await inBackground(operation, args, signal);
  } finally {
    if (--foregroundCalls === 0) keepAlive?.port1.unref();
  }
}

/** As `call`, but returns null when the signal aborts. */
export async function callUntil<T>(
  operation: string,
  args: object,
  signal?: AbortSignal,
): Promise<T | null> {
  try {
    return await call(operation, args, signal);
  } catch (error) {
    if (signal?.aborted) return null;
    throw error;
  }
}
