import os from "node:os";
import { performance } from "node:perf_hooks";
import { wallClock } from "./real-time.js";

/** The resolution of /proc/uptime, in milliseconds. */
const UPTIME_STEP = 10;

/** A monotonic clock, in milliseconds, that includes time spent suspended. */
export class Clock {
  #wallOffset = wallClock() - performance.now();
  // An upper bound on the system uptime minus the monotonic clock. Using an upper bound ensures
  // that a pause between the two readings is never mistaken for a suspend.
  readonly #bootOffset = -performance.now() + os.uptime() * 1000 + UPTIME_STEP;
  #suspended = 0;

  now(): number {
    // A suspend shifts the wall clock relative to the monotonic clock, which is cheap to detect.
    const wall = wallClock();
    const now = performance.now();
    const jump = wall - now - this.#wallOffset;
    if (Math.abs(jump) <= UPTIME_STEP) return now + this.#suspended;
    this.#wallOffset += jump;
    // On Linux, the uptime distinguishes a suspend from a clock adjustment. Other systems treat
    // both as a suspend, which is safe because it can only end a hold early.
    const suspended =
      process.platform === "linux" ? os.uptime() * 1000 - performance.now() - this.#bootOffset : this.#suspended + jump;
    this.#suspended = Math.max(this.#suspended, suspended);
    return performance.now() + this.#suspended;
  }
}

/**
 * Returns the margin that the client subtracts from a TTL to allow for local delays.
 */
export function safetyMargin(ttl: number): number {
  return Math.min(ttl / 10, 1000);
}

/**
 * Returns how long a confirmed request keeps a hold valid, measured from its send time. It allows
 * for 1% clock drift.
 */
export function validityPeriod(ttl: number): number {
  return 0.99 * ttl - safetyMargin(ttl);
}
