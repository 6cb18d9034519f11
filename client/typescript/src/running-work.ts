/** Tracks work, such as a release, that must finish before a session is closed. */
export class RunningWork {
  readonly #running = new Set<Promise<void>>();

  get idle(): boolean {
    return this.#running.size === 0;
  }

  /** Registers work until the result is disposed. */
  track(): Disposable {
    const { promise, resolve } = Promise.withResolvers<void>();
    const finish = (): void => {
      this.#running.delete(promise);
      resolve();
    };
    this.#running.add(promise);
    return { [Symbol.dispose]: finish };
  }

  /** Resolves when the work that is running now has finished. */
  finished(): Promise<unknown> {
    return Promise.all(this.#running);
  }
}
