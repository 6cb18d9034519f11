// Validates the options that make a lock request part of a job. See "Jobs" in client/README.md.

import { type Duration, formatDuration, parseDuration } from "./duration.js";
import { wallClock } from "./real-time.js";
import { checkDuration, checkInteger, DAY, invalid } from "./validate.js";

const MIN_INTERVAL = 1000;
const MAX_EXPECTED_INTERVAL = 366 * DAY;
const MAX_SCHEDULE = 512;
const MAX_ATTEMPTS = 1000;

/** The options of a lock request that concern jobs. */
export interface JobOptions {
  /**
   * Makes the request a run of a job that succeeds once in each period of this schedule. The schedule
   * is a cron expression with a time zone, such as "0 3 * * * Europe/Berlin", or a duration from 1
   * second to 1 hour. It requires one exclusive lock.
   *
   * The request stands by while the job runs elsewhere, and is granted if that run fails. It rejects
   * with a SkippedError if the period has succeeded, and with a MissedError if the period or `wait`
   * ends first.
   *
   * `withLock` reports the outcome `succeeded`, and other holders must pass it to `release` or
   * `setResult`. It counts as `interrupted` once the work has been signaled to stop. The release of a
   * success always waits for the cluster, and rejects with `unavailable` unless it is recorded.
   */
  every?: string | number | undefined;
  /** The limit on the runs in one period of `every`, from 1 to 1000. Default: no limit. */
  attempts?: number | undefined;
  /**
   * Makes the request a run of a job, as `every` does. Its period starts with the call and lasts for
   * `atLeast`, and only a success prevents further runs in it. The option requires `atLeast` and one
   * exclusive lock.
   */
  retryFailed?: boolean | undefined;
  /**
   * Makes the lock a job that should succeed once in each interval, from 1 second to 366 days.
   * `lockd jobs` reports the job if it is overdue.
   */
  expectEvery?: Duration | undefined;
}

/** The key of the option that only `runOnce` sets. Each copy of the package has the same key. */
export const JOB_CALL: unique symbol = Symbol.for("lockd.jobCall");

/** The options of a request, as far as they affect its job. */
export interface JobCallOptions extends JobOptions {
  atLeast?: Duration | undefined;
  wait?: Duration | undefined;
  reentrant?: boolean | undefined;
  [JOB_CALL]?: { startedAt: number; timeout?: number } | undefined;
}

/** The validated options of a job. Durations are in milliseconds, and 0 or "" means unset. */
export interface JobParams {
  every: string;
  attempts: number;
  retryFailed: boolean;
  expectEvery: number;
  /** The Unix time of the call in milliseconds, which selects the period. */
  startedAt: number;
  /** Whether a success under the lock completes a period. */
  isRun: boolean;
  /** Replaces the timeout of the client. */
  timeout: number;
}

/** Copies the option of `runOnce`, which `checkOptions` omits, and returns `checked`. */
export function keepJobCall<T extends JobCallOptions>(input: T | undefined, checked: T): T {
  if (input?.[JOB_CALL]) checked[JOB_CALL] = input[JOB_CALL];
  return checked;
}

/** Returns undefined for an ordinary request, and otherwise reads the wall clock. */
export function resolveJobParams(options: JobCallOptions, isOneExclusiveLock: boolean): JobParams | undefined {
  const { every, attempts, retryFailed = false, expectEvery, atLeast, [JOB_CALL]: call } = options;
  if (attempts !== undefined && every === undefined) throw invalid("attempts", attempts, "every to be set as well");
  if (every === undefined && expectEvery === undefined && !retryFailed && !call) return undefined;

  if (every !== undefined) rejectConflicts(options, isOneExclusiveLock);
  if (retryFailed && atLeast === undefined) throw invalid("retryFailed", retryFailed, "a positive atLeast as well");
  if (retryFailed && !isOneExclusiveLock) throw invalid("retryFailed", retryFailed, "one exclusive lock");
  const hasPeriod = every !== undefined || atLeast !== undefined;
  const isTry = options.wait !== undefined && options.wait !== Infinity && checkDuration("wait", options.wait) === 0;
  return {
    every: every === undefined ? "" : checkSchedule(every),
    attempts: attempts === undefined ? 0 : checkInteger("attempts", attempts, 1, MAX_ATTEMPTS),
    retryFailed,
    expectEvery:
      expectEvery === undefined ? 0 : checkDuration("expectEvery", expectEvery, MIN_INTERVAL, MAX_EXPECTED_INTERVAL),
    startedAt: hasPeriod ? (call?.startedAt ?? wallClock()) : 0,
    isRun: every !== undefined || retryFailed || (hasPeriod && isTry && isOneExclusiveLock),
    timeout: call?.timeout ?? 0,
  };
}

function rejectConflicts(options: JobCallOptions, isOneExclusiveLock: boolean): void {
  if (!isOneExclusiveLock) throw invalid("every", options.every, "one exclusive lock");
  if (options.reentrant) throw invalid("reentrant", true, "either every or reentrant");
  for (const key of ["atLeast", "retryFailed", "expectEvery"] as const) {
    const value = options[key];
    if (value !== undefined && value !== false) throw invalid(key, value, `no ${key} with every, which replaces it`);
  }
}

/** Returns the text for the node, which parses schedules but lacks units such as "min". */
function checkSchedule(every: string | number): string {
  if (Number.isInteger(every) && Number(every) >= MIN_INTERVAL) return formatDuration(Number(every));
  if (typeof every !== "string" || every.trim() === "" || Buffer.byteLength(every) > MAX_SCHEDULE)
    throw invalid("every", every, 'a schedule such as "0 3 * * * Europe/Berlin" or "5m", or milliseconds from 1000');
  // Other text stays as it is, so that all clients declare the same schedule.
  const milliseconds = /^[\d.hms]+$/.test(every) ? NaN : parseDuration(every);
  return milliseconds > 0 ? formatDuration(milliseconds) : every;
}
