import { abortable, ignore, onAnyAbort, Scope, type Signal } from "./abort.js";
import type { Clock } from "./clock.js";
import { BlockDeadline } from "./deadlines.js";

/** How long a release may take despite a deadline, in milliseconds. It suffices in a healthy cluster. */
const MIN_RELEASE_WAIT = 100;

/** Tracks the releases that no caller waits for, so that later calls can be ordered after them. */
export class BackgroundReleases {
  /** The number of requests that wait for releases. A new acquisition must not overtake them. */
  followers = 0;
  #pending: Promise<unknown> | undefined;
  /** The number of pending releases that have outlasted a deadline. */
  #overdue = 0;
  /** The end of the latest minimum wait under each deadline. */
  readonly #waitEnds = new WeakMap<Signal, number>();
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when the releases that are pending now have finished. It is undefined without any. */
  get pending(): Promise<unknown> | undefined {
    return this.#pending;
  }

  /** Adds a release, whose promise must not reject. */
  add(release: Promise<void>): void {
    const all = this.#pending ? Promise.all([this.#pending, release]).then(ignore) : release;
    this.#pending = all;
    void all.then(() => {
      if (this.#pending === all) this.#pending = undefined;
    });
  }

  /**
   * Waits for a release, and rejects when the scope aborts. At the first of the deadlines, it
   * resolves. The release then continues in the background, and reports a failure to `onError`.
   */
  async awaitUntil(
    release: Promise<void>,
    scope: Scope,
    deadlines: readonly Signal[],
    onError: (error: unknown) => void,
  ): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const timer = new Scope();
    const abandon = (): void => {
      if (timer.aborted) return;
      timer.abort(null);
      this.#overdue++;
      this.add(release.catch(onError).finally(() => this.#overdue--));
      resolve();
    };
    let listener: Disposable | undefined;
    timer.after(this.#minimumWait(deadlines), () => {
      listener = onAnyAbort(deadlines, abandon);
    });
    release.then(resolve, reject);
    scope.listen(() => reject(scope.reason));
    try {
      await promise;
    } finally {
      timer.abort(null);
      listener?.[Symbol.dispose]();
    }
  }

  /** Nested locks share one minimum. Work that has outlasted it gets a new one. */
  #minimumWait(deadlines: readonly Signal[]): number {
    if (this.#overdue > 0 && deadlines.some((signal) => signal.aborted)) return 0;
    const now = this.#clock.now();
    const sources = deadlines.map((signal) => (signal instanceof BlockDeadline ? signal.source : signal));
    const ends = sources.map((signal) => (signal.aborted && this.#waitEnds.get(signal)) || 0);
    const end = ends.find((time) => time > now) ?? now + MIN_RELEASE_WAIT;
    for (const signal of sources) this.#waitEnds.set(signal, end);
    return end - now;
  }

  /** Starts a request once the pending releases have finished, or at once if there are none. */
  after<T>(signal: Signal | undefined, request: () => Promise<T>): Promise<T> {
    return this.afterEarlier(this.#pending, signal, request);
  }

  /** Is like `after` for the releases that were pending at an earlier time. */
  afterEarlier<T>(
    releases: Promise<unknown> | undefined,
    signal: Signal | undefined,
    request: () => Promise<T>,
  ): Promise<T> {
    if (!releases) return request();
    this.followers++;
    return abortable(releases, signal)
      .finally(() => this.followers--)
      .then(() => {
        signal?.throwIfAborted();
        return request();
      });
  }
}
