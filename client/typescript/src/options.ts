// Checks options objects at run time. TypeScript does not check callers in plain JavaScript, nor
// the extra keys of an object that is not a literal.
//
// An unknown option, a wrong type and a misplaced argument are errors. The messages for them omit
// the value, which may be a secret.

import { inspect } from "node:util";
import type { Duration } from "./duration.js";
import { LockdError } from "./errors.js";
import { closestName, normalizeName } from "./spelling.js";
import { checkDuration, invalid } from "./validate.js";

/** Validates the value of an option, which is not undefined, and returns the value to use. */
export type Rule = (label: string, value: unknown) => unknown;
export type Values = Readonly<Record<string, unknown>>;

/** The remedy for unknown options that are not misspellings, such as those of other libraries. */
export interface Hint {
  /** Matches a key in lowercase and without separators. */
  keys: RegExp;
  advice: string;
}

export interface Signature {
  /** The name of the function, for messages. */
  call: string;
  rules: Readonly<Record<string, Rule>>;
  /** A correct call, shown if an argument is in the wrong position. */
  usage?: string;
  /** The first hint that matches applies. */
  hints?: readonly Hint[];
}

/**
 * Validates the options, and returns a copy with normalized values. `extra` contains the arguments
 * after the options. An undefined option or argument counts as absent, as do null options.
 */
export function checkOptions<T extends object>(
  signature: Signature,
  input: T | undefined | null,
  extra: readonly unknown[] = [],
): T {
  if (input !== undefined && input !== null && !isOptions(input))
    throw misplaced(signature, input, `expected an options object, got ${typeName(input)}`);
  for (const surplus of extra)
    if (surplus !== undefined) throw misplaced(signature, surplus, `unexpected ${typeName(surplus)} after the options`);
  if (input === undefined || input === null) return {} as T;

  for (const key in input)
    if (!Object.hasOwn(signature.rules, key) && input[key] !== undefined) throw unknownOption(signature, key);
  const checked: Record<string, unknown> = {};
  for (const key of Object.keys(signature.rules)) {
    const value = input[key];
    if (value !== undefined) checked[key] = signature.rules[key]?.(key, value);
  }
  return checked as T;
}

function misplaced({ call, usage, rules }: Signature, argument: unknown, problem: string): LockdError {
  let advice = usage ? `use ${usage}` : `the last argument is { ${Object.keys(rules).join(", ")} }`;
  if (isSignal(argument) && "signal" in rules) advice = "use { signal }";
  return new LockdError("invalid", `${call}: ${problem} (${advice})`);
}

function unknownOption({ call, rules, hints }: Signature, key: string): LockdError {
  const names = Object.keys(rules);
  const name = closestName(key, names);
  const hint = hints?.find(({ keys }) => keys.test(normalizeName(key)));
  const advice = name ? `did you mean ${name}?` : (hint?.advice ?? `the options are ${names.join(", ")}`);
  return new LockdError("invalid", `${call}: unknown option ${inspect(key, { maxStringLength: 80 })} (${advice})`);
}

/** Returns a name such as "Number" or "Promise". Unlike instanceof, it works across realms. */
export function typeName(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

export function isOptions(value: unknown): value is Values {
  return ["Object", "Module"].includes(typeName(value)) && !isSignal(value);
}

function isSignal(value: unknown): boolean {
  return typeof value === "object" && value !== null && "aborted" in value && "addEventListener" in value;
}

/** Makes a rule treat null as an absent option. */
export function nullable(rule: Rule): Rule {
  return (label, value) => (value === null ? undefined : rule(label, value));
}

/** Returns a rule that checks only the type of a value. */
export function ofType(expected: string, matches: (value: unknown) => boolean): Rule {
  return nullable((label, value) => {
    if (!matches(value)) throw invalid(`${label} type`, typeName(value), expected);
    return value;
  });
}

/** The rule for an option that is validated where it is used. */
export const unchecked: Rule = (_, value) => value;
export const duration: Rule = (label, value) => checkDuration(label, value as Duration);
export const boolean: Rule = ofType("true or false", (value) => typeof value === "boolean");
export const text: Rule = ofType("a string", (value) => typeof value === "string");
export const callback: Rule = ofType("a function", (value) => typeof value === "function");
export const signal: Rule = ofType("an AbortSignal, such as controller.signal", isSignal);
