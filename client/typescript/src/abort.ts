import "./realm.js";
import { setMaxListeners } from "node:events";
import { startTimer, stopTimer } from "./real-time.js";

/** The maximum delay that setTimeout supports. It fires immediately for longer delays. */
const MAX_TIMER_DELAY = 2 ** 31 - 1;

/** Calls the listener when the signal aborts, or immediately if it has already aborted. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): Disposable {
  if (signal?.aborted) listener();
  else signal?.addEventListener("abort", listener, { once: true });
  return { [Symbol.dispose]: () => signal?.removeEventListener("abort", listener) };
}

/**
 * An AbortController that aborts when any of its parent signals does, until it is disposed. It
 * replaces AbortSignal.any, which leaks memory with long-lived signals on Node.js 20.
 */
export class Scope extends AbortController implements Disposable {
  readonly #listeners: Disposable[];
  #timer: NodeJS.Timeout | undefined;

  constructor(...parents: (AbortSignal | undefined)[]) {
    super();
    setMaxListeners(0, this.signal);
    this.#listeners = parents.map((parent) => onAbort(parent, () => this.abort(parent?.reason)));
  }

  override abort(reason?: unknown): void {
    stopTimer(this.#timer); // An abandoned generator never disposes of its scope.
    super.abort(reason);
  }

  /**
   * Runs the callback after a delay, unless the scope is aborted or disposed first. A new call
   * replaces the previous timer.
   */
  after(delay: number, callback: () => void): void {
    stopTimer(this.#timer);
    if (this.signal.aborted) return;
    this.#timer =
      delay > MAX_TIMER_DELAY
        ? startTimer(() => this.after(delay - MAX_TIMER_DELAY, callback), MAX_TIMER_DELAY)
        : startTimer(callback, delay);
  }

  [Symbol.dispose](): void {
    stopTimer(this.#timer);
    for (const listener of this.#listeners) listener[Symbol.dispose]();
  }
}

export interface Deferred<T> {
  promise: Promise<T>;
  resolve(value: T): void;
  reject(reason: unknown): void;
}

/** Equivalent to Promise.withResolvers, which Node.js 20 lacks. */
export function deferred<T = void>(): Deferred<T> {
  let resolve: (value: T) => void = ignore;
  let reject: (reason: unknown) => void = ignore;
  const promise = new Promise<T>((...settlers) => {
    [resolve, reject] = settlers;
  });
  return { promise, resolve, reject };
}

/** Waits for the promise, or rejects when the signal aborts. The underlying work continues. */
export async function abortable<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  const result = deferred<T>();
  using _ = onAbort(signal, () => result.reject(signal?.reason));
  promise.then(result.resolve, result.reject);
  return await result.promise;
}

/** Sleeps for the delay, or until `wake` settles. It rejects when the signal aborts. */
export async function sleep(delay: number, signal: AbortSignal | undefined, wake?: Promise<unknown>): Promise<void> {
  const done = deferred<unknown>();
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
