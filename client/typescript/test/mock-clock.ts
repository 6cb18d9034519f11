import type { TestContext } from "node:test";
import { Clock } from "../src/clock.js";

/** Returns a function that advances the clock without running timers, as a suspend does. */
export function mockClock(t: TestContext): (milliseconds: number) => void {
  const now = Clock.prototype.now;
  let offset = 0;
  t.mock.method(Clock.prototype, "now", function (this: Clock) {
    return now.call(this) + offset;
  });
  return (milliseconds) => {
    offset += milliseconds;
  };
}
