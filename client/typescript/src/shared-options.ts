// Supports programs that pass one options object to both the constructor and the calls.

import { endpointsInUse, shareEndpoint } from "./address-hints.js";
import type { ClientOptions } from "./config.js";
import type { Duration } from "./duration.js";
import { LockdError } from "./errors.js";
import { checkOptions, duration, isOptions, lenient, nullable, type Signature, type Values } from "./options.js";
import { SETTING } from "./signatures.js";
import { normalizeName } from "./spelling.js";
import { warnOnce } from "./warnings.js";

const timeout = lenient(nullable((label, value) => (value === Infinity ? value : duration(label, value))));

/** Checks the options of calls against the options that the constructor received. */
export class SharedOptions {
  /** The settings that a call may repeat. */
  readonly #inEffect: Record<string, unknown>;
  readonly #input: Values;
  readonly #endpoints: readonly string[];

  /** `input` is the caller's object, and `settings` contains its validated options. */
  constructor(input: Values, settings: ClientOptions<Duration>) {
    this.#input = input;
    this.#endpoints = endpointsInUse({ ...settings });
    this.#inEffect = { ...settings };
    for (const key in input) {
      const value = input[key];
      if (value === undefined || value === null) continue;
      if (key in settings || SETTING.keys.test(normalizeName(key))) this.#inEffect[key] = value;
    }
  }

  check<T extends object>(signature: Signature, options: T | undefined, extra: unknown[]): T {
    const endpoints = isOptions(options) && options.endpoints;
    if (endpoints && endpoints !== this.#inEffect.endpoints && !shareEndpoint(endpoints, this.#endpoints))
      throw new LockdError("invalid", `${signature.call}: unknown option 'endpoints' (${SETTING.advice})`);
    return checkOptions(signature, options, extra, this.#inEffect);
  }

  /** Is like `check` for a call that waits for a lock. It reads `timeout` as `wait`. */
  checkRequest<T extends object>(signature: Signature, options: T | undefined, extra: unknown[]): T {
    if (!isOptions(options) || options.wait !== undefined || options.timeout === undefined || this.#isShared(options))
      return this.check(signature, options, extra);
    const rules = { ...signature.rules, timeout };
    const { timeout: wait, ...checked } = this.check<Values>({ ...signature, rules }, options, extra);
    if (wait !== undefined) warnOnce(`${signature.call}: option 'timeout' is read as wait (use wait)`);
    return { ...checked, wait } as T;
  }

  /**
   * Reports whether the options are those of the constructor, or a copy of them. Their `timeout` is
   * then the request timeout.
   */
  #isShared(options: Values): boolean {
    const keys = Object.keys(this.#input);
    const isCopy = keys.length > 1 && keys.every((key) => key in options) && options.timeout === this.#input.timeout;
    return options === this.#input || isCopy;
  }
}
