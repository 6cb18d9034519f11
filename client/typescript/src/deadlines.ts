// Passes the deadline of a block on to the calls that its function makes.

import { AsyncLocalStorage } from "node:async_hooks";
import { Scope, type Signal } from "./abort.js";

/** Aborts at the deadline of a block, unless the block has ended and disposed of it. */
export class BlockDeadline extends Scope {
  readonly source: Signal;
  isInForce = true;

  constructor(source: Signal) {
    super(source);
    this.source = source;
  }

  override [Symbol.dispose](): void {
    super[Symbol.dispose]();
    this.isInForce = false;
  }
}

const storage = new AsyncLocalStorage<readonly BlockDeadline[]>();

/** Merges `others` with the deadlines of the calling blocks, and omits the blocks that have ended. */
export function inheritedDeadlines(others: readonly BlockDeadline[] = []): readonly BlockDeadline[] {
  const stored = storage.getStore() ?? [];
  if (stored.length + others.length === 0) return stored;
  return [...new Set([...stored, ...others])].filter((deadline) => deadline.isInForce);
}

/** The signals in the options of a call. */
interface Limits {
  signal?: Signal | undefined;
  deadline?: Signal | undefined;
}

/** Returns the signals that end a call: its own, any `others`, and the inherited deadlines. */
export function limitsOf({ signal, deadline }: Limits, ...others: (Signal | undefined)[]): Signal[] {
  return [signal, deadline, ...others, ...inheritedDeadlines()].filter((limit) => limit !== undefined);
}

/** Runs `work` so that its calls inherit the deadlines. */
export function runWithDeadlines<T>(deadlines: readonly BlockDeadline[], work: () => T): T {
  return deadlines.length > 0 ? storage.run(deadlines, work) : work();
}
