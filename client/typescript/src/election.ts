import { backoff, ignore, onAbort, Scope, sleep } from "./abort.js";
import { Acquisition } from "./acquire.js";
import type { Context } from "./context.js";
import { limitsOf } from "./deadlines.js";
import type { Duration } from "./duration.js";
import { hasCode, messageOf, YieldedError } from "./errors.js";
import type { Lock, SessionLock } from "./lock.js";
import type { LockOptions } from "./lock-options.js";
import { type Result, resultOfError } from "./result.js";
import { checkDuration } from "./validate.js";
import { type Holder, type LockInfo, omitEmpty, readLockInfo } from "./views.js";
import { warn } from "./warnings.js";
import type { WatchEvent } from "./watch.js";
import { Type } from "./wire.js";

/** A leadership or membership that lasts at least this many milliseconds resets the backoff. */
export const STABLE_TERM = 10_000;
/** The range of the interval at which a leader checks for a candidate with a higher priority. */
const MIN_YIELD_POLL = 1000;
const MAX_YIELD_POLL = 10_000;

/**
 * Options for an election. After a leadership that exceeds `atMost`, the next campaign has priority
 * 0, so that a stuck candidate does not displace a healthy leader.
 */
export type CampaignOptions = Pick<
  LockOptions,
  "signal" | "deadline" | "value" | "priority" | "lockDelay" | "atMost" | "onQueued" | "prepare"
> & {
  /**
   * Makes the leader yield to a candidate with a higher priority once it has led for this long.
   * The signal of the leadership then aborts with a YieldedError. Default: no yielding.
   */
  yieldAfter?: Duration | undefined;
};

export function campaign(context: Context, name: string, options: CampaignOptions): AsyncGenerator<Lock, void> {
  // A loop reports when its body has finished. A caller of `next` may never resume the generator,
  // so its leaderships are released on close like any other lock.
  let inLoop = false;
  const generator = leaderships(context, name, options, () => inLoop);
  generator[Symbol.asyncIterator] = () => {
    inLoop = true;
    return generator;
  };
  return generator;
}

async function* leaderships(
  context: Context,
  name: string,
  options: CampaignOptions,
  inLoop: () => boolean,
): AsyncGenerator<Lock, void> {
  for await (const lock of terms(context, name, options)) {
    if (inLoop()) lock.startBlock();
    using _ = inLoop() ? stopOnShutdown(context, lock) : undefined;
    let result: Result | undefined;
    try {
      if (context.closing.aborted) {
        lock.markUnused();
        continue;
      }
      yield lock;
      result = { outcome: "succeeded" };
    } finally {
      // A generator cannot distinguish an exception in the loop body from `break` or `return`.
      await lock.endBlock(result ?? (lock.signal.aborted ? { outcome: "interrupted" } : undefined));
    }
  }
  if (!inLoop()) throw context.lifecycle.draining.reason;
}

/** Implements `Client.lead`. */
export async function lead<T>(
  context: Context,
  name: string,
  work: (lock: Lock) => T | Promise<T>,
  options: CampaignOptions,
): Promise<T | undefined> {
  const { draining } = context.lifecycle;
  for await (const lock of terms(context, name, options)) {
    using _ = stopOnShutdown(context, lock);
    const signals = [lock.signal, ...lock.limits];
    const hasYielded = () => lock.signal.reason instanceof YieldedError;
    let thrown: { error: unknown } | undefined;
    const observed = async (): Promise<T> => {
      try {
        return await work(lock);
      } catch (error) {
        thrown = { error };
        throw error;
      }
    };
    try {
      const value = await lock.run(observed);
      if (!hasYielded() && !lock.breaking.aborted) return value;
    } catch (error) {
      // An error that the function did not throw is the end of this hold.
      const isLost = lock.isLost || (hasCode(error, "lost") && error !== thrown?.error);
      const hasFailed = thrown && resultOfError(thrown.error, signals).outcome === "failed";
      const isStopped = (draining.aborted || lock.breaking.aborted) && !hasFailed;
      if (!isStopped && !isLost && !hasYielded()) throw error;
      if (hasFailed) warn("LOCKD_LEADER_FAILED", `the former leader of ${name} failed: ${messageOf(thrown?.error)}`);
    }
  }
  return undefined;
}

/** Signals a leader when a shutdown starts, because its work would not finish by itself. */
function stopOnShutdown({ lifecycle: { draining } }: Context, lock: SessionLock): Disposable {
  return draining.listen(() => lock.interrupt(draining.reason));
}

/** Yields a lock for each election won, until a shutdown. The consumer must release each lock. */
async function* terms(context: Context, name: string, options: CampaignOptions): AsyncGenerator<SessionLock, void> {
  const { signal, yieldAfter } = options;
  const { draining } = context.lifecycle;
  let termOptions = options;
  try {
    for (let attempt = 0; ; attempt++) {
      const lock = await elect(context, name, termOptions);
      const { priority = 0 } = termOptions;
      using _ = onAbort(signal, () => lock.interrupt(signal?.reason));
      if (yieldAfter !== undefined)
        yieldToHigherPriority(context, lock, priority, checkDuration("yieldAfter", yieldAfter)).catch(ignore);
      const startTime = context.clock.now();
      try {
        yield lock;
      } finally {
        if (lock.isOverLimit) warn("LOCKD_TIME_LIMIT", `the leadership of ${name} has ended: ${lock.result?.message}`);
      }
      termOptions = lock.isOverLimit ? { ...options, priority: 0 } : options;
      if (context.clock.now() - startTime >= STABLE_TERM) attempt = 0;
      await pause(attempt, options, draining);
    }
  } catch (error) {
    if (!draining.aborted || !hasCode(error, "closed")) throw error;
  }
}

/** Acquires the lock, and tries again if it is lost before the acquisition returns. */
async function elect(context: Context, name: string, options: CampaignOptions): Promise<SessionLock> {
  for (let attempt = 0; ; attempt++) {
    try {
      return await new Acquisition(context, name, options, { isCandidate: true }).lock();
    } catch (error) {
      // The reason of a limit must not cause a retry, even if it is the loss of another lock.
      if (!hasCode(error, "lost", "broken") || limitsOf(options).some((limit) => limit.aborted)) throw error;
    }
    await pause(attempt, options, context.lifecycle.draining);
  }
}

/** Waits before the next request, which reports an abort. It rejects at a shutdown. */
export async function pause(attempt: number, { signal, deadline }: CampaignOptions, draining: Scope): Promise<void> {
  using limit = new Scope(signal, deadline);
  using stop = new Scope(limit, draining);
  await sleep(backoff(attempt), stop).catch((error: unknown) => {
    if (error === draining.reason) throw error;
  });
}

/**
 * Nominates the first waiter as soon as it has a higher priority, and then asks the leader to stop.
 * It rejects when the lock's signal aborts.
 */
async function yieldToHigherPriority(
  context: Context,
  lock: SessionLock,
  priority: number,
  after: number,
): Promise<void> {
  const { name, signal } = lock;
  for (let delay = after; ; delay = Math.min(Math.max(after, MIN_YIELD_POLL), MAX_YIELD_POLL)) {
    await sleep(delay, signal);
    try {
      // A stale read suffices, because the nomination fails if the waiter has left.
      const { fields } = await context.request(Type.Get, [true, name, 1], signal);
      const first = readLockInfo(fields, false)?.waiters[0];
      if ((first?.priority ?? 0) <= priority) continue;
      await lock.nominate(first, { signal });
      lock.interrupt(new YieldedError(name));
      return;
    } catch {
      // The next poll tries again.
    }
  }
}

/** Reports whether a hold is retained, which events do not show. It returns false in an outage. */
async function isRetained({ token }: Holder, get: () => Promise<LockInfo | undefined>): Promise<boolean> {
  try {
    const info = await get();
    return Boolean(info?.holders.find((holder) => holder.token === token)?.retained);
  } catch (error) {
    if (!hasCode(error, "unavailable", "tls")) throw error;
    return false;
  }
}

/** Converts the events of a lock, starting with its current state, into leader changes. */
export async function* leaders(
  events: AsyncIterable<WatchEvent>,
  get: () => Promise<LockInfo | undefined>,
): AsyncGenerator<Holder | undefined, void> {
  let leader: Holder | undefined;
  let reported: string | undefined;
  let complete = false;
  for await (const event of events) {
    if (event.kind === "resync") {
      leader = undefined;
      complete = false;
    } else if (event.kind === "current") {
      complete = true;
      if (leader && (await isRetained(leader, get))) leader = undefined;
    } else if ((event.kind === "granted" || event.kind === "value") && event.mode === "exclusive") {
      const { identity, host, pid, program, account, traceId, mode, since, value, token } = event;
      leader = { identity, host, pid, ...omitEmpty({ program, account, traceId }), mode, since, value, token };
    } else if (event.kind === "ended" && event.token === leader?.token) {
      leader = undefined;
    }
    const state = leader ? `${leader.token} ${leader.value.toString("base64")}` : "";
    if (complete && state !== reported) {
      reported = state;
      yield leader;
    }
  }
}
