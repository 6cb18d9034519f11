import { startTimer, stopTimer } from "./real-time.js";

/** The maximum delay that setTimeout supports. It fires immediately for longer delays. */
export const MAX_TIMER_DELAY: number = 2 ** 31 - 1;

/** A signal of the application, or one of the client's own. */
export type Signal = AbortSignal | Scope;

/** Calls the listener when the signal aborts, or immediately if it has already aborted. */
export function onAbort(signal: Signal | undefined, listener: () => void): Disposable {
  if (signal instanceof Scope) return signal.listen(listener);
  if (signal && !signal.aborted) return (relays.get(signal) ?? new Relay(signal)).listen(listener);
  if (signal) listener();
  return { [Symbol.dispose]: ignore };
}

/** Is like `onAbort` for several signals. The listener runs for each one that aborts. */
export function onAnyAbort(signals: readonly Signal[], listener: (reason: unknown) => void): Disposable {
  const listeners = signals.map((signal) => onAbort(signal, () => listener(signal.reason)));
  return {
    [Symbol.dispose]() {
      for (const each of listeners) each[Symbol.dispose]();
    },
  };
}

const relays = new WeakMap<AbortSignal, Relay>();

/**
 * Shares one event listener among the pending calls that have the same signal. Node.js takes linear
 * time to add or remove an event listener.
 */
class Relay {
  readonly #signal: AbortSignal;
  readonly #scope = new Scope();
  readonly #abort = () => this.#scope.abort(null);

  constructor(signal: AbortSignal) {
    this.#signal = signal;
    signal.addEventListener("abort", this.#abort, { once: true });
    relays.set(signal, this);
  }

  listen(callback: () => void): Disposable {
    const listener = this.#scope.listen(callback);
    return { [Symbol.dispose]: () => this.#remove(listener) };
  }

  #remove(listener: Disposable): void {
    listener[Symbol.dispose]();
    if (this.#scope.hasListeners || relays.get(this.#signal) !== this) return;
    relays.delete(this.#signal);
    this.#signal.removeEventListener("abort", this.#abort);
  }
}

/** An element of a circular list, from which it is removed when it is disposed. */
class Listener implements Disposable {
  readonly callback: () => void;
  previous: Listener = this;
  next: Listener = this;

  constructor(callback: () => void) {
    this.callback = callback;
  }

  insertBefore(next: Listener): void {
    this.previous = next.previous;
    this.next = next;
    next.previous.next = this;
    next.previous = this;
  }

  [Symbol.dispose](): void {
    this.previous.next = this.next;
    this.next.previous = this.previous;
    this.previous = this.next = this;
  }
}

/**
 * A signal that aborts when one of its parents does, until it is disposed. The client uses it
 * internally, because creating an AbortSignal costs more than sending a request. The application
 * never receives a scope, and listeners must not throw.
 */
export class Scope implements Disposable {
  aborted = false;
  reason: AbortSignal["reason"];
  /** The head of the list of listeners. */
  readonly #listeners = new Listener(ignore);
  readonly #first: Disposable | undefined;
  readonly #second: Disposable | undefined;
  #timer: NodeJS.Timeout | undefined;

  /** `convert` replaces the reason of the first parent. */
  constructor(first?: Signal, second?: Signal, convert?: (reason: unknown) => unknown) {
    this.#first = first && onAbort(first, () => this.abort(convert ? convert(first.reason) : first.reason));
    this.#second = second && onAbort(second, () => this.abort(second.reason));
  }

  get hasListeners(): boolean {
    return this.#listeners.next !== this.#listeners;
  }

  /** Runs the listeners, oldest first. Only the first call has an effect. */
  abort(reason: unknown = AbortSignal.abort().reason): void {
    if (this.aborted) return;
    this.aborted = true;
    this.reason = reason;
    stopTimer(this.#timer); // An abandoned generator never disposes of its scope.
    const head = this.#listeners;
    for (let listener = head.next; listener !== head; listener = head.next) {
      listener[Symbol.dispose]();
      listener.callback();
    }
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason;
  }

  /** Calls the callback when the scope aborts, or immediately if it has already aborted. */
  listen(callback: () => void): Disposable {
    const listener = new Listener(callback);
    if (this.aborted) callback();
    else listener.insertBefore(this.#listeners);
    return listener;
  }

  /**
   * Runs the callback after a delay, unless the scope is aborted or disposed first. A new call
   * replaces the previous timer.
   */
  after(delay: number, callback: () => void): void {
    stopTimer(this.#timer);
    if (this.aborted) return;
    this.#timer =
      delay > MAX_TIMER_DELAY
        ? startTimer(() => this.after(delay - MAX_TIMER_DELAY, callback), MAX_TIMER_DELAY)
        : startTimer(callback, delay);
  }

  [Symbol.dispose](): void {
    stopTimer(this.#timer);
    this.#first?.[Symbol.dispose]();
    this.#second?.[Symbol.dispose]();
  }
}

/** Waits for the promise, or rejects when the signal aborts. The underlying work continues. */
export function abortable<T>(promise: Promise<T>, signal: Signal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    const listener = onAbort(signal, () => reject(signal?.reason));
    promise.then(
      (value) => {
        listener[Symbol.dispose]();
        resolve(value);
      },
      (error: unknown) => {
        listener[Symbol.dispose]();
        reject(error);
      },
    );
  });
}

/** Sleeps for the delay, or until `wake` settles. It rejects when the signal aborts. */
export async function sleep(delay: number, signal: Signal | undefined, wake?: Promise<unknown>): Promise<void> {
  const done = Promise.withResolvers<unknown>();
  using timer = new Scope();
  timer.after(delay, () => done.resolve(undefined));
  wake?.then(done.resolve, done.resolve);
  await abortable(done.promise, signal);
}

/** Returns the retry delay: exponential backoff from 25 ms to 800 ms, plus jitter. */
export function backoff(attempt: number): number {
  return 25 * 2 ** Math.min(attempt, 5) * (1 + Math.random() / 4);
}

export function ignore(): void {}
