import { onAbort, Scope, type Signal } from "./abort.js";
import { Backlog } from "./backlog.js";
import type { Clock } from "./clock.js";
import { LockdError } from "./errors.js";
import { IdMap } from "./id-map.js";
import { List } from "./list.js";
import type { RequestWindow } from "./request-window.js";

export const OVERLOAD_MESSAGE = "overloaded: locks are requested faster than they can be granted";

/** Keeps a burst from failing a short wait for a free lock. It is in milliseconds. */
const MIN_BACKLOG_TIMEOUT = 3000;

type Waiter = (seq: number) => void;

/**
 * Delays the commands of a session while the window is full, and its acquisitions while the node
 * throttles them, as "Overload" in client/README.md describes. A caller must eventually acknowledge
 * the sequence number that it receives.
 */
export class Pacer {
  readonly #window: RequestWindow;
  readonly #clock: Clock;
  readonly #isConnected: () => boolean;
  readonly #backlog = new Backlog<Waiter>();
  /** The other commands that wait. */
  readonly #urgent = new List<Waiter>();
  /** The start time of each acquisition that awaits its reply, by sequence number. */
  readonly #inFlight = new IdMap<number>();
  /** The number of acquisitions that have left the backlog, but whose callers have yet to resume. */
  #resuming = 0;
  #limit = Infinity;

  constructor(window: RequestWindow, clock: Clock, isConnected: () => boolean) {
    this.#isConnected = isConnected;
    this.#window = window;
    this.#clock = clock;
  }

  /** Whether a new acquisition must wait. */
  get isSaturated(): boolean {
    return this.#inFlight.size + 1 > this.#limit || this.#window.isFull;
  }

  /** Returns the sequence number for a command other than Acquire, once the window has room. */
  next(signal: Signal): number | Promise<number> {
    signal.throwIfAborted();
    if (!this.#window.isFull) return this.#window.next();
    const result = Promise.withResolvers<number>();
    const link = this.#urgent.push((seq) => {
      listener[Symbol.dispose]();
      result.resolve(seq);
    });
    const listener = onAbort(signal, () => {
      this.#urgent.remove(link);
      result.reject(signal.reason);
    });
    return result.promise;
  }

  /** Is like `next` for an Acquire. It rejects with `unavailable` if a throttle makes it too late. */
  nextForAcquire(names: readonly string[], deadline: number, signal: Signal): number | Promise<number> {
    signal.throwIfAborted();
    const since = this.#clock.now();
    if (this.isSaturated) return this.#waitInBacklog(names, since, deadline, signal);
    const seq = this.#window.next();
    this.#inFlight.add(seq, since);
    // Sending at once would overtake those callers, which may request the same lock.
    return this.#resuming > 0 ? new Promise((resolve) => this.#resume(resolve, seq)) : seq;
  }

  #waitInBacklog(names: readonly string[], since: number, deadline: number, signal: Signal): Promise<number> {
    const result = Promise.withResolvers<number>();
    const scope = new Scope(signal);
    const admit = (seq: number): void => {
      scope[Symbol.dispose]();
      this.#inFlight.add(seq, since);
      this.#resume(result.resolve, seq);
    };
    const place = this.#backlog.push(admit, names, since);
    scope.listen(() => {
      scope[Symbol.dispose]();
      this.#backlog.remove(place);
      this.#backlog.recordGiveUp(this.#clock.now() - since);
      result.reject(scope.reason);
    });
    const timeOut = () => {
      if (this.#limit === Infinity) return; // The cluster is keeping up, and still grants a free lock.
      if (!this.#isConnected()) return; // The client's timeout reports the outage.
      const message = `${names.join(", ")}: the wait timed out: ${OVERLOAD_MESSAGE}`;
      scope.abort(new LockdError("unavailable", message));
    };
    if (deadline < Infinity) scope.after(Math.max(Math.ceil(deadline - since), MIN_BACKLOG_TIMEOUT), timeOut);
    return result.promise;
  }

  #resume(waiter: Waiter, seq: number): void {
    this.#resuming++;
    waiter(seq);
    void Promise.resolve().then(() => this.#resuming--);
  }

  throttle(limit: number): void {
    this.#limit = Math.max(limit, 1);
    this.#admitWaiting();
  }

  /** Records that the caller of an acquisition has stopped waiting. */
  recordGiveUp(seq: number): void {
    const since = this.#inFlight.get(seq);
    if (since !== undefined) this.#backlog.recordGiveUp(this.#clock.now() - since);
  }

  /** Records a reply to an acquisition or its cancellation. Only the first one has an effect. */
  recordReply(seq: number): void {
    if (this.#inFlight.take(seq) === undefined) return;
    this.#limit += 0.5;
    this.#admitWaiting();
  }

  acknowledge(seq: number): void {
    this.#inFlight.take(seq);
    this.#window.acknowledge(seq);
    this.#admitWaiting();
  }

  #admitWaiting(): void {
    while (this.#urgent.first && !this.#window.isFull) {
      const link = this.#urgent.first;
      this.#urgent.remove(link);
      link.value(this.#window.next());
    }
    while (!this.#backlog.isEmpty && !this.isSaturated) this.#backlog.pop(this.#clock.now())?.(this.#window.next());
    if (this.#backlog.isEmpty && this.#inFlight.size === 0) this.#limit = Infinity;
  }
}
