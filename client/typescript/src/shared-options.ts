// Supports programs that pass one options object to both the constructor and the calls.

import type { ClientOptions } from "./config.js";
import type { Duration } from "./duration.js";
import { LockdError } from "./errors.js";
import { checkOptions, type Signature, type Values } from "./options.js";
import { SETTING } from "./signatures.js";
import { normalizeName } from "./spelling.js";

/** The options that change the result of a request, and the constructor keys that suggest them. */
const REQUEST_OPTIONS = {
  wait: /^(max|default)?wait(ms|time|timeout)?$|^(acquire|blocking|lock)timeout/,
  shared: /^shared$/,
  slots: /^slots$/,
  lockDelay: /^lockdelay$/,
};

/** Checks the options of calls against the options that the constructor received. */
export class SharedOptions {
  /** The settings that a call may repeat. */
  readonly #inEffect: Record<string, unknown>;
  /** The request options that the constructor received and that no call has repeated yet. */
  readonly #misplaced = new Map<string, { key: string; value: unknown }>();

  /** `input` is the caller's object, and `settings` contains its validated options. */
  constructor(input: Values, settings: ClientOptions<Duration>) {
    this.#inEffect = { ...settings };
    for (const key in input) {
      const [name, value] = [normalizeName(key), input[key]];
      if (value === undefined || value === null) continue;
      if (key in settings || SETTING.keys.test(name)) this.#inEffect[key] = value;
      for (const [option, keys] of Object.entries(REQUEST_OPTIONS))
        if (keys.test(name) && value !== false) this.#misplaced.set(option, { key, value });
    }
  }

  check<T extends object>(signature: Signature, options: T | undefined, extra: unknown[]): T {
    return checkOptions({ ...signature, inEffect: this.#inEffect }, options, extra);
  }

  /**
   * Is like `check`, but also rejects a request that seems to rely on a default from the
   * constructor. Once a call has repeated the value, the program evidently does not rely on it.
   */
  checkRequest<T extends object>(signature: Signature, options: T | undefined, extra: unknown[]): T {
    const checked = this.check(signature, options, extra);
    for (const [option, { key, value }] of this.#misplaced) {
      const passed = (checked as Values)[option];
      if (passed === value) this.#misplaced.delete(option);
      if (passed === undefined)
        throw new LockdError(
          "invalid",
          `new Client: '${key}' is not a default for calls (pass ${option} to each call)`,
        );
    }
    return checked;
  }
}
