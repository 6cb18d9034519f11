import os from "node:os";

/** The resolution of /proc/uptime, in milliseconds. */
const UPTIME_STEP = 10;

/** Monotonic milliseconds that include the time in which the machine was suspended. */
export class Clock {
  #wallOffset = Date.now() - performance.now();
  // An upper bound, so that a pause between the two readings never looks like a suspend.
  readonly #bootOffset = -performance.now() + os.uptime() * 1000 + UPTIME_STEP;
  #suspended = 0;

  now(): number {
    // A suspend moves the wall clock against the monotonic one, which is cheap to see.
    const jump = Date.now() - performance.now() - this.#wallOffset;
    if (Math.abs(jump) > UPTIME_STEP) {
      this.#wallOffset += jump;
      // On Linux the uptime tells a suspend from a clock that was set. Elsewhere both count, which can only end a hold early.
      const suspended = process.platform === "linux" ? os.uptime() * 1000 - performance.now() - this.#bootOffset : this.#suspended + jump;
      this.#suspended = Math.max(this.#suspended, suspended);
    }
    return performance.now() + this.#suspended;
  }
}

/** How much earlier than the cluster the client gives a hold up, to allow for its own slowness. */
export function margin(ttl: number): number {
  return Math.min(ttl / 10, 1000);
}

/** How long a confirmed request keeps a hold valid, from when it was sent. The rates of clocks may differ by 1 %. */
export function reach(ttl: number): number {
  return 0.99 * ttl - margin(ttl);
}
