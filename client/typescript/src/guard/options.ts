import type { CallOptions } from "../context.js";
import { checkOptions, signal } from "../options.js";

/** Validates the options of a call and returns their signal. */
export function checkCallOptions(call: string, options: CallOptions): AbortSignal | undefined {
  return checkOptions({ call, rules: { signal } }, options).signal;
}
