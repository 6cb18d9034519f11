import { inspect } from "node:util";
import { isGeneratorFunction } from "node:util/types";
import { type Duration, parseDuration } from "./duration.js";
import { LockdError } from "./errors.js";

const MAX_NAME = 512;
const MAX_VALUE = 65536;
/** About 285 years, in milliseconds. The protocol cannot represent much longer durations. */
const MAX_DURATION = 9e12;

export const DAY = 86_400_000;

export function invalid(label: string, value: unknown, expected: string): LockdError {
  return new LockdError("invalid", `invalid ${label} ${inspect(value, { maxStringLength: 80 })}: expected ${expected}`);
}

export function checkInteger(label: string, value: number, min: number, max: number = Number.MAX_SAFE_INTEGER): number {
  if (!Number.isInteger(value) || value < min || value > max)
    throw invalid(label, value, `an integer from ${min} to ${max}`);
  return value;
}

/** Validates a duration and returns it in milliseconds. */
export function checkDuration(label: string, value: Duration, min = 0, max: number = MAX_DURATION): number {
  const milliseconds = typeof value === "string" ? parseDuration(value) : value;
  if (!Number.isFinite(milliseconds))
    throw invalid(label, value, 'a number of milliseconds, or text with a unit such as "5s" or "1d"');
  if (milliseconds < min || milliseconds > max)
    throw invalid(label, value, `milliseconds from ${min} to ${max} (${Math.floor(max / DAY)}d)`);
  return milliseconds;
}

export function checkTTL(label: string, value: Duration): number {
  return checkDuration(label, value, 1000);
}

/** Validates the TTL of a lease. A short TTL needs a unit, because a small number often means seconds. */
export function checkLeaseTTL(value: Duration): number {
  if (typeof value === "number" && value < 1000)
    throw invalid("ttl", value, 'milliseconds from 1000, or text with a unit such as "60s" or "250ms"');
  return checkDuration("ttl", value, 1);
}

/**
 * Validates a lock name. Lone surrogates are rejected because distinct names could otherwise have
 * the same UTF-8 encoding.
 */
export function checkName(name: string): string {
  if (typeof name !== "string" || name === "" || Buffer.byteLength(name) > MAX_NAME || /[\p{Cc}\p{Cs}]/u.test(name)) {
    throw invalid("lock name", name, `1 to ${MAX_NAME} bytes of text without control characters`);
  }
  return name;
}

export function checkPrefix(prefix: string): string {
  return prefix === "" ? prefix : checkName(prefix);
}

/** Validates a value and returns a copy, so that every retry sends the same bytes. */
export function checkBytes(label: string, value: string | Uint8Array, max: number = MAX_VALUE): Buffer {
  // Buffer.from would truncate the elements of a wider array.
  if (typeof value !== "string" && !(ArrayBuffer.isView(value) && value.BYTES_PER_ELEMENT === 1))
    throw invalid(`${label} type`, typeof value, "a string or a Uint8Array");
  const bytes = Buffer.from(value);
  if (bytes.length > max) throw invalid(`${label} length`, bytes.length, `at most ${max} bytes`);
  return bytes;
}

/** Truncates text to at most `max` bytes of UTF-8, at a character boundary. */
export function truncate(text: string, max: number): string {
  const buffer = Buffer.alloc(max);
  return buffer.toString("utf8", 0, buffer.write(text)); // write omits partial characters
}

/** Throws if a function that must run under a lock is a generator. */
export function rejectGenerator(label: string, work: unknown): void {
  if (isGeneratorFunction(work)) throw invalid(label, work, "no generator, whose body would run after the release");
}
