// The option list of Acquire, Release, ReleaseLease and Close. See "Options" in client/README.md.

import type { JobParams } from "./job-options.js";
import type { Value } from "./msgpack.js";
import { OUTCOMES, type Result } from "./result.js";

const Tag = {
  Outcome: 1,
  ExitCode: 2,
  Message: 3,
  Lost: 4,
  HoldSpan: 5,
  Unused: 6,
  RetryFailed: 7,
  ExpectEvery: 8,
  StartedAt: 10,
  Every: 11,
  Attempts: 12,
  Completed: 13,
  Any: 14,
  Join: 15,
  Member: 16,
} as const;

/** The options of a request that ends a hold or a session as expired. */
export const LOST: readonly Value[] = [option(Tag.Lost, 1)];

/** The options of a Release that undoes a grant, so that the previous hold stays visible. */
export const UNUSED: readonly Value[] = [option(Tag.Unused, 1)];

/** The options of an Acquire for any free item of a pool. */
export const ANY_ITEM: readonly Value[] = [required(Tag.Any, 1)];

/** The options of an Acquire for the membership of a pool. */
export const JOIN: readonly Value[] = [required(Tag.Join, 1)];

/** Returns the options of an Acquire for the next instruction of the member with the token. */
export function memberOptionList(token: number): Value[] {
  return [required(Tag.Member, token)];
}

/** Returns the options of a release. `holdSpan` is a trace context. */
export function releaseOptionList(result: Result | undefined, holdSpan?: Buffer): Value[] {
  const list: Value[] = [];
  if (result) list.push(option(Tag.Outcome, OUTCOMES.indexOf(result.outcome) + 1));
  if (result?.exitCode !== undefined) list.push(option(Tag.ExitCode, result.exitCode));
  if (result?.message) list.push(option(Tag.Message, 0, Buffer.from(result.message)));
  if (holdSpan) list.push(option(Tag.HoldSpan, 0, holdSpan));
  return list;
}

/** Returns the options of an Acquire. A cluster without periods may drop only the start time. */
export function jobOptionList({ retryFailed, expectEvery, startedAt, every, attempts }: JobParams): Value[] {
  const list: Value[] = [];
  if (retryFailed) list.push(required(Tag.RetryFailed, 1));
  if (expectEvery) list.push(required(Tag.ExpectEvery, Math.round(expectEvery)));
  if (startedAt) list.push(option(Tag.StartedAt, startedAt));
  if (every) list.push(required(Tag.Every, 0, Buffer.from(every)));
  if (attempts) list.push(required(Tag.Attempts, attempts));
  return list;
}

/** Returns the options of an Acquire that only records the success of the run with the token. */
export function completedOptionList(job: JobParams, token: number): Value[] {
  return [...jobOptionList(job), required(Tag.Completed, token)];
}

function required(tag: number, number: number, data: Buffer | null = null): Value {
  return [tag, number, data, false];
}

/** Returns a droppable option, as the protocol recommends for a request that frees a lock. */
function option(tag: number, number: number, data: Buffer | null = null): Value {
  return [tag, number, data, true];
}
