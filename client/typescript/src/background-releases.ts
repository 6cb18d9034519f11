import { abortable, ignore, type Signal } from "./abort.js";

/** Tracks the releases that no caller waits for, so that later calls can be ordered after them. */
export class BackgroundReleases {
  #pending: Promise<unknown> | undefined;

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

  /** Starts a request once the pending releases have finished, or at once if there are none. */
  after<T>(signal: Signal | undefined, request: () => Promise<T>): Promise<T> {
    return afterReleases(this.#pending, signal, request);
  }
}

/** Is like `after` for the releases that were pending at an earlier time. */
export function afterReleases<T>(
  releases: Promise<unknown> | undefined,
  signal: Signal | undefined,
  request: () => Promise<T>,
): Promise<T> {
  if (!releases) return request();
  return abortable(releases, signal).then(() => {
    signal?.throwIfAborted();
    return request();
  });
}
