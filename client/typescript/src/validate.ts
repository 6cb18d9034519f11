import { inspect } from "node:util";
import { LockdError } from "./errors.js";

const MAX_NAME = 512;
const MAX_VALUE = 65536;
/** About 285 years, in milliseconds. Longer times do not fit the protocol. */
const MAX_DURATION = 9e12;

export function invalid(what: string, value: unknown, expected: string): LockdError {
  return new LockdError("invalid", `${what} is ${inspect(value, { maxStringLength: 80 })}: expected ${expected}`);
}

export function checkInteger(what: string, value: number, min: number, max: number = Number.MAX_SAFE_INTEGER): number {
  if (!Number.isInteger(value) || value < min || value > max) throw invalid(what, value, `an integer from ${min} to ${max}`);
  return value;
}

export function checkDuration(what: string, value: number, min = 0): number {
  if (!Number.isFinite(value) || value < min || value > MAX_DURATION)
    throw invalid(what, value, `milliseconds from ${min} to ${MAX_DURATION}`);
  return value;
}

export function checkTTL(what: string, value: number): number {
  return checkDuration(what, value, 1000);
}

/** A lone surrogate is refused because UTF-8 would turn different names into one. */
export function checkName(name: string): string {
  if (typeof name !== "string" || name === "" || Buffer.byteLength(name) > MAX_NAME || /[\p{Cc}\p{Cs}]/u.test(name)) {
    throw invalid("the name", name, `1 to ${MAX_NAME} bytes of text without control characters`);
  }
  return name;
}

export function checkPrefix(prefix: string): string {
  return prefix === "" ? prefix : checkName(prefix);
}

/** Returns a copy, so that every retry sends the same bytes. */
export function checkBytes(what: string, value: string | Uint8Array, max: number = MAX_VALUE): Buffer {
  if (typeof value !== "string" && !ArrayBuffer.isView(value))
    throw invalid(`the type of ${what}`, typeof value, "a string or a Uint8Array");
  const bytes = Buffer.from(value);
  if (bytes.length > max) throw invalid(`the length of ${what}`, bytes.length, `at most ${max} bytes`);
  return bytes;
}
