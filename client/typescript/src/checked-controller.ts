const CONTROLLER: unique symbol = Symbol("lockd.controller");

type CheckedSignal = AbortSignal & { [CONTROLLER]: CheckedController };

/**
 * An AbortController whose signal calls `check` whenever it is read. After a suspend or a blocked
 * event loop, application code can run before any timer fires. `check` returns the reason of an
 * abort that is due, if there is one.
 */
export class CheckedController {
  /** All signals share these functions. V8 would otherwise give each signal a slow layout of its own. */
  static readonly #properties: PropertyDescriptorMap = {
    aborted: {
      get(this: CheckedSignal) {
        return this.reason !== undefined;
      },
    },
    reason: {
      get(this: CheckedSignal) {
        return this[CONTROLLER].#reason();
      },
    },
    throwIfAborted: {
      value(this: CheckedSignal) {
        if (this.aborted) throw this.reason;
      },
    },
  };

  readonly #controller = new AbortController();
  readonly signal: AbortSignal = this.#controller.signal;
  readonly #check: () => unknown;
  #isAborting = false;

  constructor(check: () => unknown) {
    this.#check = check;
    Object.defineProperty(this.signal, CONTROLLER, { value: this });
    Object.defineProperties(this.signal, CheckedController.#properties);
  }

  #reason(): unknown {
    // In Deno, abort reads the signal, and fires no event if it already appears to be aborted.
    const due = this.#isAborting ? undefined : this.#check();
    return Reflect.get(AbortSignal.prototype, "aborted", this.signal)
      ? Reflect.get(AbortSignal.prototype, "reason", this.signal)
      : due;
  }

  abort(reason: unknown): void {
    this.#isAborting = true;
    this.#controller.abort(reason);
    this.#isAborting = false;
  }
}
