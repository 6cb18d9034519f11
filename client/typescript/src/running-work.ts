import { List } from "./list.js";

/** Tracks work, such as a release, that must finish before a session is closed. */
export class RunningWork {
  /** Work gets a promise only if a call of `finished` needs one. */
  readonly #running = new List<{ ended?: PromiseWithResolvers<void> }>();

  get idle(): boolean {
    return !this.#running.first;
  }

  /** Registers work until the result is disposed. */
  track(): Disposable {
    const link = this.#running.push({});
    let isRunning = true;
    const finish = (): void => {
      if (isRunning) this.#running.remove(link);
      isRunning = false;
      link.value.ended?.resolve();
    };
    return { [Symbol.dispose]: finish };
  }

  /** Resolves when the work that is running now has finished. */
  finished(): Promise<unknown> {
    const promises: Promise<void>[] = [];
    for (let link = this.#running.first; link; link = link.next) {
      link.value.ended ??= Promise.withResolvers<void>();
      promises.push(link.value.ended.promise);
    }
    return Promise.all(promises);
  }
}
