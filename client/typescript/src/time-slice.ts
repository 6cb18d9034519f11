import { performance } from "node:perf_hooks";
import { startTimer } from "./real-time.js";

/** The length of a slice in milliseconds. It is a small part of the shortest safety margin. */
const LENGTH = 5;

/**
 * Limits how long a loop runs without returning to the event loop. A loop that awaits only settled
 * promises would otherwise keep the timers for keepalives and deadlines from running.
 */
export class TimeSlice {
  #current: { start: number; ended: Promise<void> } | undefined;

  /** Returns a promise that the loop must await, if the slice is used up. */
  check(): Promise<void> | undefined {
    const now = performance.now();
    if (this.#current) return now - this.#current.start > LENGTH ? this.#current.ended : undefined;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#current = { start: now, ended: promise };
    startTimer(() => {
      this.#current = undefined;
      resolve();
    }, 1);
    return undefined;
  }
}
