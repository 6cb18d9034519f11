/**
 * An AbortController whose signal calls `check` whenever it is read. After a suspend or a blocked
 * event loop, application code can run before any timer fires. `check` returns the reason of an
 * abort that is due, if there is one.
 */
export class CheckedController {
  readonly #controller = new AbortController();
  readonly signal: AbortSignal = this.#controller.signal;
  #isAborting = false;

  constructor(check: () => unknown) {
    const { signal } = this;
    const reason = (): unknown => {
      // In Deno, abort reads the signal, and fires no event if it already appears to be aborted.
      const due = this.#isAborting ? undefined : check();
      return Reflect.get(AbortSignal.prototype, "aborted", signal)
        ? Reflect.get(AbortSignal.prototype, "reason", signal)
        : due;
    };
    Object.defineProperties(signal, {
      aborted: { get: () => reason() !== undefined },
      reason: { get: reason },
      throwIfAborted: {
        value: () => {
          if (signal.aborted) throw signal.reason;
        },
      },
    });
  }

  abort(reason: unknown): void {
    this.#isAborting = true;
    this.#controller.abort(reason);
    this.#isAborting = false;
  }
}
