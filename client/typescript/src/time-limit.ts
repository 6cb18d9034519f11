import type { Context } from "./context.js";
import { formatDuration } from "./duration.js";
import { type LockdError, TimeLimitError } from "./errors.js";
import { startTimer, stopTimer } from "./real-time.js";
import type { Result } from "./result.js";
import { RunningWork } from "./running-work.js";
import { warn } from "./warnings.js";

/** The longest time that work gets to stop after its limit, in milliseconds. */
const MAX_STOP_TIME = 5000;
/** Timers do not advance during a suspend, and fire at once if their delay exceeds 2^31 ms. */
const POLL_INTERVAL = 1000;

/** A lock, or one of its re-entries. */
export interface Level {
  /** Ends the level without running application code. `end` must follow. */
  markOverLimit(reason: LockdError, result: Result): void;
  end(reason: LockdError): void;
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * Implements `atMost` for all levels of a hold. It signals them at the limit, and releases those
 * that remain after the stop time.
 */
export class TimeLimit {
  /**
   * The re-entries and releases that started before the limit. A later release waits for them,
   * because only the request that removes the last level can apply the lock-delay.
   */
  readonly requests: RunningWork = new RunningWork();
  readonly #context: Context;
  readonly #name: string;
  readonly #duration: number;
  readonly #levels = new Set<Level>();
  #deadline: number;
  #timer: NodeJS.Timeout | undefined;
  #isExceeded = false;

  constructor(context: Context, name: string, duration: number) {
    this.#context = context;
    this.#name = name;
    this.#duration = duration;
    this.#deadline = context.clock.now() + duration;
  }

  get deadline(): number {
    return this.#deadline;
  }

  add(level: Level): void {
    this.#levels.add(level);
    if (this.#isExceeded) this.#signal([level]);
    else this.#watch();
  }

  /** Removes a level that is being released, or that has ended for another reason. */
  remove(level: Level): void {
    this.#levels.delete(level);
    if (this.#levels.size === 0) stopTimer(this.#timer);
  }

  /** Restarts the timer. The caller must have checked that the limit has not passed. */
  restart(): void {
    this.#deadline = this.#context.clock.now() + this.#duration;
  }

  /** Signals the levels if the limit has passed. */
  check(): void {
    if (this.#isExceeded || this.#levels.size === 0 || this.#context.clock.now() < this.#deadline) return;
    this.#isExceeded = true;
    // The stop time starts with the signal, which is late if the event loop was blocked.
    const stopTime = Math.min(MAX_STOP_TIME, this.#context.config.ttl / 3);
    stopTimer(this.#timer);
    this.#timer = startTimer(() => this.#release(), stopTime);
    this.#signal([...this.#levels]);
  }

  #watch(): void {
    const poll = (): void => {
      this.#watch();
      this.check();
    };
    const remaining = Math.max(this.#deadline - this.#context.clock.now(), 1);
    stopTimer(this.#timer);
    this.#timer = startTimer(poll, Math.min(remaining, POLL_INTERVAL)).unref();
  }

  #signal(levels: readonly Level[]): void {
    const message = `time limit of ${formatDuration(this.#duration)} exceeded`;
    const error = new TimeLimitError(`${this.#name}: ${message}`);
    for (const level of levels) level.markOverLimit(error, { outcome: "interrupted", message });
    for (const level of levels) level.end(error);
  }

  #release(): void {
    for (const level of this.#levels) void level[Symbol.asyncDispose]();
    warn("LOCKD_TIME_LIMIT", `${this.#name}: released, although its work has not stopped after the time limit`);
  }
}
