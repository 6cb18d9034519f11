// Checks options objects at run time. TypeScript does not check callers in plain JavaScript, nor
// the extra keys of an object that is not a literal.
//
// Version 0.2.0 ignored unknown input, so such input causes a warning. It is an error only if it is
// unsafe to ignore: the call would use another cluster, omit TLS, or exclude less than was asked.

import { inspect } from "node:util";
import type { Duration } from "./duration.js";
import { LockdError } from "./errors.js";
import { closestName, normalizeName } from "./spelling.js";
import { checkDuration, invalid } from "./validate.js";
import { warnOnce } from "./warnings.js";

/** Validates the value of an option, which is not undefined, and returns the value to use. */
export type Rule = (label: string, value: unknown) => unknown;
export type Values = Readonly<Record<string, unknown>>;

/** Describes keys that stand for a real option, such as the names that other libraries use. */
export interface Hint {
  /** Matches a key in lowercase and without separators. */
  keys: RegExp;
  advice: string;
  /** The option that the keys stand for. If it is also set, they only cause a warning. */
  option?: string;
  /** Turns the warning into an error, also for misspellings of `option`. */
  unsafe?: boolean;
  /** Limits the hint to some calls. In other calls, a later hint can match. */
  when?(options: Values, value: unknown): boolean;
  /** Reports whether the call has the intended effect even though the key is ignored. */
  unless?(options: Values, value: unknown, key: string): boolean;
}

export interface Signature {
  /** The name of the function, for messages. */
  call: string;
  rules: Readonly<Record<string, Rule>>;
  /** A correct call, shown if an argument is in the wrong position. */
  usage?: string;
  hints?: readonly Hint[];
  /** The options whose misspellings are errors. */
  unsafeTypos?: readonly string[];
  /** Reports whether it is an error to pass the value instead of the options, or after them. */
  unsafeArgument?(value: unknown, afterOptions: boolean): boolean;
  /** Rejects all unknown keys and arguments. */
  strict?: boolean;
}

/**
 * Returns a copy of the options with normalized values and without unknown keys. `extra` contains
 * the arguments after the options. A call may repeat the settings in `inEffect` unchanged.
 */
export function checkOptions<T extends object>(
  signature: Signature,
  input: T | undefined,
  extra: readonly unknown[] = [],
  inEffect?: Values,
): T {
  if (input === undefined && extra.length === 0) return {} as T;
  const options = toValues(signature, input, extra);
  const ignored: string[] = [];
  for (const key in options) {
    if (Object.hasOwn(signature.rules, key) || options[key] === undefined) continue;
    const warning = checkUnknown(signature, options, key, inEffect);
    if (warning) ignored.push(warning);
  }
  const checked: Record<string, unknown> = {};
  for (const key of Object.keys(signature.rules)) {
    const value = options[key];
    if (value !== undefined) checked[key] = signature.rules[key]?.(key, value);
  }
  for (const warning of ignored) warnOnce(warning);
  return checked as T;
}

function toValues(signature: Signature, input: unknown, extra: readonly unknown[]): Values {
  const { call, usage, rules, strict, unsafeArgument } = signature;
  // Array methods pass an index and the array, as in names.map(client.get, client).
  if (typeof input === "number" && Array.isArray(extra[0])) return {};
  const ignoreArgument = (value: unknown, afterOptions: boolean, problem: string): void => {
    const advice = usage ? `use ${usage}` : `the last argument is { ${Object.keys(rules).join(", ")} }`;
    const message = `${call}: ${problem} (${advice})`;
    // A function would never be called.
    if (strict || typeof value === "function" || unsafeArgument?.(value, afterOptions))
      throw new LockdError("invalid", message);
    warnOnce(message);
  };
  const values = isSignal(input) && "signal" in rules ? { signal: input } : input;
  if (values !== undefined && !isOptions(values))
    ignoreArgument(input, false, `expected an options object, got ${typeName(input)}`);
  for (const surplus of extra)
    if (surplus !== undefined) ignoreArgument(surplus, true, `unexpected ${typeName(surplus)} after the options`);
  return isOptions(values) ? values : {};
}

/**
 * Throws if the key is unsafe to ignore, and otherwise returns the warning, if one is needed.
 * Neither contains the value, which may be a secret.
 */
function checkUnknown(signature: Signature, options: Values, key: string, inEffect?: Values): string | undefined {
  const { call, rules, hints = [], unsafeTypos, strict } = signature;
  const [names, value] = [Object.keys(rules), options[key]];
  const unknown = `${call}: unknown option ${inspect(key, { maxStringLength: 80 })}`;
  const name = closestName(key, names);
  const matches = ({ keys, unsafe, option }: Hint) =>
    keys.test(normalizeName(key)) || (unsafe && name && name === option);
  const hint = hints.find((each) => matches(each) && each.when?.(options, value) !== false);
  const advice = name ? `did you mean ${name}?` : hint?.advice;
  if (strict) throw new LockdError("invalid", `${unknown} (${advice ?? `the options are ${names.join(", ")}`})`);
  if (value === inEffect?.[key]) {
    // The caller may expect the client's timeout to limit the wait.
    return key === "timeout" && "wait" in rules && options.wait === undefined
      ? `${unknown} is ignored (${advice})`
      : undefined;
  }
  const option = name ?? hint?.option;
  const superseded = option !== undefined && options[option] !== undefined && options[option] !== null;
  if (!advice || value === null || superseded || hint?.unless?.(options, value, key)) return `${unknown} is ignored`;
  if (hint?.unsafe || (name && unsafeTypos?.includes(name))) throw new LockdError("invalid", `${unknown} (${advice})`);
  return `${unknown} is ignored (${advice})`;
}

/** Returns a name such as "Number" or "Promise". Unlike instanceof, it works across realms. */
export function typeName(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

export function isOptions(value: unknown): value is Values {
  if (typeof value !== "object") return false;
  return ["Object", "Module", "AbortController"].includes(typeName(value)) && !isSignal(value);
}

function isSignal(value: unknown): boolean {
  return typeof value === "object" && value !== null && "aborted" in value && "addEventListener" in value;
}

/** The rule for an option that is validated where it is used. */
export const unchecked: Rule = (_, value) => value;

/** Makes a rule treat null as an absent option. */
export function nullable(rule: Rule): Rule {
  return (label, value) => (value === null ? undefined : rule(label, value));
}

/** Makes a rule warn about an invalid value, and use the result of `fallback` instead. */
export function lenient(rule: Rule, fallback: (value: unknown) => unknown = () => undefined): Rule {
  return (label, value) => {
    try {
      return rule(label, value);
    } catch {
      const used = fallback(value);
      warnOnce(`invalid ${label} of type ${typeName(value)} is ${used === undefined ? "ignored" : `read as ${used}`}`);
      return used;
    }
  };
}

/** Also accepts the numbers and text that come from environment variables and files. */
export const boolean: Rule = nullable((label, value) => {
  if (typeof value === "boolean") return value;
  const word = typeof value === "object" ? "?" : String(value).trim();
  if (/^(1|t|true|y|yes|on)$/i.test(word)) return true;
  if (/^(0|f|false|n|no|off|)$/i.test(word)) return false;
  throw invalid(label, value, "true or false");
});

/** Is like `boolean`, but reads any other value as JavaScript does in a condition. */
export const truthy: Rule = lenient(boolean, Boolean);

export const duration: Rule = (label, value) => checkDuration(label, value as Duration);
export const text: Rule = ofType("a string", (value) => typeof value === "string");
export const callback: Rule = ofType("a function", (value) => typeof value === "function");
export const signal: Rule = ofType("an AbortSignal, such as controller.signal", isSignal);

function ofType(expected: string, matches: (value: unknown) => boolean): Rule {
  return nullable((label, value) => {
    if (!matches(value)) throw invalid(`${label} type`, typeName(value), expected);
    return value;
  });
}
