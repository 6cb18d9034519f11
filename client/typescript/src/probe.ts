import { startTimer } from "./real-time.js";

/**
 * The initial probe timeout, in milliseconds. Three of them are less than the cluster needs to
 * replace a leader, so the client is connected to another node by then.
 */
const BASE_TIMEOUT = 100;
/** The number of ticks in a probe timeout. */
const TICKS = 4;

export interface ProbeActions {
  /** Sends a message to which a healthy node responds within 100 ms plus one round trip. */
  sendProbe(): void;
  failOver(): void;
}

/**
 * Detects a connection on which an expected response does not arrive, as "Unresponsive nodes" in
 * client/README.md describes. It counts the ticks of one timer, so a request needs no timer of its
 * own, and a blocked event loop is not mistaken for a silent node.
 */
export class Probe {
  readonly #actions: ProbeActions;
  readonly #minTimeout: number;
  readonly #maxTimeout: number;
  #timeout: number;
  #isExpecting = false;
  #isTicking = false;
  #hasFailedOver = false;
  /** The number of ticks since the last message. The first one ends a partial interval. */
  #silentTicks = 0;

  constructor(maxTimeout: number, actions: ProbeActions) {
    this.#actions = actions;
    this.#maxTimeout = maxTimeout;
    this.#minTimeout = Math.min(BASE_TIMEOUT, maxTimeout / 2);
    this.#timeout = this.#minTimeout;
  }

  /** Records that a request or keepalive was sent. */
  expectResponse(): void {
    this.#isExpecting = true;
    if (!this.#isTicking && !this.#hasFailedOver) this.#scheduleTick();
  }

  /** Records a message from the node, and whether more responses are outstanding. */
  recordMessage(expectsMore: boolean): void {
    // After a failover, a message shows that the node was only slow.
    if (this.#hasFailedOver) this.#timeout = Math.min(2 * this.#timeout, this.#maxTimeout);
    this.#hasFailedOver = false;
    this.#silentTicks = 0;
    this.#isExpecting = false;
    if (expectsMore) this.expectResponse();
  }

  /** Shrinks the timeout, but not below a measured response time. */
  recordLatency(latency: number): void {
    this.#timeout = Math.min(Math.max((7 / 8) * this.#timeout, latency, this.#minTimeout), this.#maxTimeout);
  }

  stop(): void {
    this.#isExpecting = false;
  }

  #scheduleTick(): void {
    this.#isTicking = true;
    startTimer(() => this.#tick(), this.#timeout / TICKS).unref();
  }

  #tick(): void {
    this.#isTicking = false;
    if (!this.#isExpecting) return;
    const timeouts = this.#silentTicks / TICKS;
    this.#silentTicks++;
    this.#hasFailedOver = timeouts === 3;
    if (this.#hasFailedOver) this.#actions.failOver();
    else this.#scheduleTick();
    if (timeouts === 1) this.#actions.sendProbe();
  }
}
