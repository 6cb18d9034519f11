// The result of the work under a hold, as callers report it and as errors imply it.

import type { Signal } from "./abort.js";
import { LockLostError, MovedError, YieldedError } from "./errors.js";
import { type Rule, type Signature, typeName, unchecked } from "./options.js";
import { checkInteger, invalid, truncate } from "./validate.js";

/** The outcomes, in the order of their numbers in the protocol, which start at 1. */
export const OUTCOMES = ["succeeded", "failed", "interrupted"] as const;
const MAX_EXIT_CODE = 2 ** 32 - 1;
const MAX_MESSAGE = 256;
/** Limits the search through `cause` properties, which can form a cycle. */
const MAX_CAUSES = 8;

/** How the work under a hold ended. After `failed` or `interrupted`, it may be incomplete. */
export type Outcome = (typeof OUTCOMES)[number];

/** A holder's report on its work. */
export interface Result {
  outcome: Outcome;
  /** An integer from 0 to 2^32 - 1. */
  exitCode?: number | undefined;
  /** Text for the history, truncated to 256 bytes. The next holder does not receive it. */
  message?: string | undefined;
}

/** The result in the options of a release. `exitCode` and `message` require an `outcome`. */
export type ResultOptions = { [K in keyof Result]?: Result[K] | undefined };

export const RESULT_RULES: Record<keyof Result, Rule> = { outcome: unchecked, exitCode: unchecked, message: unchecked };

export const SET_RESULT: Signature = {
  call: "setResult",
  usage: 'setResult({ outcome: "failed" })',
  rules: RESULT_RULES,
};

/** Validates a result and returns a copy that the cluster accepts. */
export function checkResult({ outcome, exitCode, message }: ResultOptions): Result {
  if (!outcome || !OUTCOMES.includes(outcome)) throw invalid("outcome", outcome, "succeeded, failed or interrupted");
  const result: Result = { outcome };
  if (isSet(exitCode)) result.exitCode = checkInteger("exitCode", exitCode, 0, MAX_EXIT_CODE);
  if (isSet(message)) {
    if (typeof message !== "string") throw invalid("message type", typeName(message), "a string");
    result.message = truncate(message, MAX_MESSAGE);
  }
  return result;
}

/** Validates the result in the options of a release. It returns undefined if they have none. */
export function resultInOptions(options: ResultOptions): Result | undefined {
  return isSet(options.outcome ?? options.exitCode ?? options.message) ? checkResult(options) : undefined;
}

/**
 * Returns the result of work that threw the error. It never contains the text of the error, which
 * may include secrets. `signals` are those that could abort the work.
 */
export function resultOfError(error: unknown, signals: readonly Signal[]): Result {
  const chain: unknown[] = [];
  for (let each = error; each !== undefined && chain.length < MAX_CAUSES; each = propertiesOf(each).cause)
    chain.push(each);
  const isReason = (each: unknown) => signals.some((signal) => signal.aborted && signal.reason === each);
  const isInterrupted = chain.some((each) => isReason(each) || isInterruption(each));
  return { outcome: isInterrupted ? "interrupted" : "failed", exitCode: chain.map(exitCodeOf).find(isSet) };
}

function isInterruption(error: unknown): boolean {
  const isStop = error instanceof LockLostError || error instanceof YieldedError || error instanceof MovedError;
  return isStop || propertiesOf(error).name === "AbortError";
}

/**
 * Returns the exit code in an error of node:child_process. Other errors use the same properties for
 * other numbers, such as an HTTP status.
 */
function exitCodeOf(error: unknown): number | undefined {
  const { cmd, code, pid, status, signal } = propertiesOf(error);
  if (signal === undefined) return undefined;
  if (typeof cmd === "string" && isExitCode(code)) return code; // exec and execFile
  return typeof pid === "number" && isExitCode(status) ? status : undefined; // their synchronous forms
}

function isExitCode(value: unknown): value is number {
  return typeof value === "number" && Number.isInteger(value) && value >= 0 && value <= MAX_EXIT_CODE;
}

function propertiesOf(error: unknown): Record<string, unknown> {
  return Object(error);
}

function isSet<T>(value: T): value is NonNullable<T> {
  return value !== undefined && value !== null;
}
