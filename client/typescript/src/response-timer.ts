import type { Clock } from "./clock.js";
import type { ProbeActions } from "./probe.js";
import { startTimer } from "./real-time.js";
import { Type } from "./wire.js";

/** The number of response timeouts for which a request waits on a node that makes progress. */
const MAX_TIMEOUTS = 10;

export interface ResponseTimerActions extends ProbeActions {
  /** Returns the send time of the oldest attempt whose response is due. */
  oldestAttempt(): number | undefined;
}

/**
 * Starts a failover if a response is overdue, unless the whole cluster is slow.
 *
 * A node that sends replies, confirms keepalives or reports a disk stall reaches the leader.
 * Another node would be no faster, and each retry would cost a log entry. That does not hold for
 * a request that precedes a leader change, because it may be stuck on the former leader.
 */
export class ResponseTimer {
  /** The time of the last reply or confirmed keepalive. */
  progressAt = 0;
  readonly #timeout: number;
  readonly #clock: Clock;
  readonly #actions: ResponseTimerActions;
  #isRunning = false;
  #diskStalledAt = 0;
  #nodesChangedAt = 0;

  constructor(timeout: number, clock: Clock, actions: ResponseTimerActions) {
    this.#timeout = timeout;
    this.#clock = clock;
    this.#actions = actions;
  }

  /** Runs the timer for as long as requests are in flight. */
  start(): void {
    if (!this.#isRunning) this.#checkAfter(this.#timeout / 2);
  }

  recordProgress(): void {
    this.progressAt = this.#clock.now();
  }

  recordMessage(type: number): void {
    if (type === Type.Reply) this.recordProgress();
    else if (type === Type.DiskStalled) this.#diskStalledAt = this.#clock.now();
    else if (type === Type.Nodes) this.#nodesChangedAt = this.#clock.now();
  }

  /** Returns the time at which the response to an attempt is overdue. */
  deadline(sent: number): number {
    if (sent < this.#nodesChangedAt) return sent + this.#timeout;
    const since = Math.max(sent, this.#diskStalledAt);
    return Math.min(Math.max(since, this.progressAt) + this.#timeout, since + MAX_TIMEOUTS * this.#timeout);
  }

  #checkAfter(delay: number): void {
    this.#isRunning = true;
    startTimer(() => this.#check(), Math.ceil(delay)).unref();
  }

  #check(): void {
    this.#isRunning = false;
    const sent = this.#actions.oldestAttempt();
    if (sent === undefined) return;
    const remaining = this.deadline(sent) - this.#clock.now();
    if (remaining > this.#timeout / 2) {
      this.#checkAfter(remaining - this.#timeout / 2);
    } else if (remaining > 0) {
      this.#checkAfter(remaining);
      this.#actions.sendProbe();
    } else {
      this.#checkAfter(this.#timeout / 4);
      this.#actions.failOver();
    }
  }
}
