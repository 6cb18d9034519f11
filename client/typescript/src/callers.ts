// Finds the blocks that wait for the current call.
//
// AsyncLocalStorage also covers tasks that a block starts but does not await. So each block runs in
// a function whose name contains its ID, and a lookup reads V8's asynchronous stack trace. Bun's
// trace lacks such names and ends at `then`, so Bun uses AsyncLocalStorage.

import { AsyncLocalStorage } from "node:async_hooks";
import { afterMicrotasks } from "./real-time.js";

const FRAME_PREFIX = "lockd.block.";
const MAX_FRAMES = 200;
/** Limits the stored IDs, because each run of a periodic job can schedule the next one. */
const MAX_NESTING = 16;

const storage = process.versions.bun ? new AsyncLocalStorage<number[]>() : undefined;

/** Whether a block that a lookup finds is waiting for the call, and has not merely started it. */
export const FINDS_WAITING_BLOCKS: boolean = !storage;

/** Runs `work` so that `callingBlocks` finds the ID. */
export function runAsBlock<T>(id: number, work: () => T | Promise<T>): T | Promise<T> {
  if (storage) return storage.run([id, ...(storage.getStore() ?? [])].slice(0, MAX_NESTING), work);
  const frame = async () => await work();
  return Object.defineProperty(frame, "name", { value: FRAME_PREFIX + id })();
}

/**
 * Returns the IDs of the blocks that await the result, directly or through other promises. The
 * search ends at a promise that has several consumers.
 */
export async function callingBlocks(): Promise<number[]> {
  if (!storage) await afterMicrotasks(); // The callers of a new call are not waiting yet.
  return surroundingBlocks();
}

/** Is like `callingBlocks` for the running function, which must have resumed from an `await`. */
export function surroundingBlocks(): number[] {
  if (storage) return storage.getStore() ?? [];
  return awaitingFunctions()
    .filter((name) => name.startsWith(FRAME_PREFIX))
    .map((name) => Number(name.slice(FRAME_PREFIX.length)));
}

/** Returns the names of the functions that await the running one, innermost first, if known. */
export function awaitingFunctions(): string[] {
  if (storage) return [];
  const { prepareStackTrace, stackTraceLimit } = Error;
  // Unlike an assignment, Reflect.set does not throw if Error is frozen.
  Reflect.set(Error, "prepareStackTrace", (_: Error, frames: NodeJS.CallSite[]) => frames);
  Reflect.set(Error, "stackTraceLimit", MAX_FRAMES);
  const frames: unknown = new Error().stack;
  Reflect.set(Error, "prepareStackTrace", prepareStackTrace);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return Array.isArray(frames) ? frames.map((frame: NodeJS.CallSite) => frame.getFunctionName() ?? "") : [];
}
