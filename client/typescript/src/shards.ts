// Runs the shards of a pool. The cluster does all the balancing; see "Pools" in client/README.md.

import { backoff, ignore, onAnyAbort, Scope, sleep } from "./abort.js";
import { Acquisition, type Member } from "./acquire.js";
import type { Context } from "./context.js";
import { limitsOf } from "./deadlines.js";
import { pause, STABLE_TERM } from "./election.js";
import { hasCode, MovedError, messageOf } from "./errors.js";
import type { Lock, SessionLock } from "./lock.js";
import { type LockOptions, resolveLockParams } from "./lock-options.js";
import { resultOfError } from "./result.js";
import { RunningWork } from "./running-work.js";
import { warn, warnOnce } from "./warnings.js";

/** The number of requests that a member keeps queued. It limits the shards that move to it at a time. */
const MEMBER_REQUESTS = 8;

/**
 * Options for `runShards`. `value` is published with the membership and with each shard. `lockDelay`
 * and `atMost` apply to each shard.
 */
export type ShardOptions = Pick<LockOptions, "signal" | "value" | "lockDelay" | "atMost">;

type Work = (shard: Lock) => unknown;

/** Implements `Client.runShards`. */
export async function runShards(context: Context, pool: string, work: Work, options: ShardOptions): Promise<void> {
  const { draining } = context.lifecycle;
  // All requests must have the same value, so it is copied. This also validates the other options.
  const value = resolveLockParams(options).value ?? undefined;
  const joinOptions = { signal: options.signal, value, shared: true };
  try {
    for (let attempt = 0; ; attempt++) {
      const startTime = context.clock.now();
      try {
        const hold = await new Acquisition(context, pool, joinOptions, { isCandidate: true, isJoin: true }).lock();
        await new Membership(context, hold, work, { ...options, value }).run();
      } catch (error) {
        if (limitsOf(options).some((limit) => limit.aborted)) throw error;
        if (isTemporary(error) && context.dialer.everConnected) warnOfRetry(pool, error);
        else if (!hasCode(error, "lost", "broken", "not-held")) throw error;
      }
      if (context.clock.now() - startTime >= STABLE_TERM) attempt = 0;
      await pause(attempt, options, draining);
    }
  } catch (error) {
    if (!draining.aborted || !hasCode(error, "closed")) throw error;
  }
}

function isTemporary(error: unknown): boolean {
  return hasCode(error, "unavailable", "limit");
}

function warnOfRetry(pool: string, error: unknown): void {
  warnOnce(`a request for the shards of ${pool} failed, and is retried: ${messageOf(error)}`, "LOCKD_POOL_REJECTED");
}

/** One membership of a pool, with its requests and its shards. */
class Membership implements Member {
  readonly token: number;
  readonly left: Scope = new Scope();
  readonly #context: Context;
  readonly #hold: SessionLock;
  readonly #work: Work;
  readonly #options: ShardOptions;
  readonly #running = new RunningWork();
  readonly #shards = new Map<number, SessionLock>();
  /** The tokens of the moves that have overtaken their grants. */
  readonly #earlyMoves = new Set<number>();

  constructor(context: Context, hold: SessionLock, work: Work, options: ShardOptions) {
    this.token = hold.token;
    this.#context = context;
    this.#hold = hold;
    this.#work = work;
    this.#options = options;
  }

  /** Runs the shards until the membership ends. It rejects with the cause when all have stopped. */
  async run(): Promise<never> {
    const hold = this.#hold;
    const { signal } = this.#options;
    let released: Promise<void> | undefined;
    // This is the first listener, so that a released shard does not return to this member. A release
    // that fails ends the session, and the membership with it.
    this.left.listen(() => {
      released = hold.release({ signal }).catch(ignore);
    });
    const causes = [...limitsOf(this.#options), hold.signal, hold.breaking, this.#context.lifecycle.draining];
    using _ = onAnyAbort(causes, (reason) => this.left.abort(reason));
    await Promise.all(Array.from({ length: MEMBER_REQUESTS }, () => this.#requestShards()));
    await Promise.all([released, this.#running.finished()]);
    throw this.left.reason;
  }

  move(token: number): void {
    const shard = this.#shards.get(token);
    if (shard) shard.interrupt(new MovedError(shard.name));
    else this.#earlyMoves.add(token);
  }

  /** Keeps one request queued until the member leaves. It never rejects. */
  async #requestShards(): Promise<void> {
    const pool = this.#hold.name;
    for (let failures = 0; !this.left.aborted;) {
      try {
        const request = new Acquisition(this.#context, pool, this.#options, { isCandidate: true, member: this });
        void this.#runShard(await request.lock());
        failures = 0;
      } catch (error) {
        // A quota, a full cluster or the loss of one grant is no reason to stop the running shards.
        if (isTemporary(error) || hasCode(error, "forbidden")) warnOfRetry(pool, error);
        else if (!hasCode(error, "lost", "broken")) this.left.abort(error);
        await sleep(backoff(failures++), this.left).catch(ignore);
      }
    }
  }

  /** Runs the work under a shard, and then releases the shard. It never rejects. */
  async #runShard(shard: SessionLock): Promise<void> {
    using _ = this.#running.track();
    if (this.#earlyMoves.delete(shard.token) || this.left.aborted) {
      shard.markUnused();
      return await shard[Symbol.asyncDispose]();
    }
    using _stop = this.left.listen(() => shard.interrupt(this.left.reason));
    this.#shards.set(shard.token, shard);
    // The work observes a loss through its signal, and an unconfirmed release causes a warning.
    await shard.run(() => this.#callWork(shard)).catch(ignore);
    this.#shards.delete(shard.token);
    if (shard.isOverLimit) warn("LOCKD_TIME_LIMIT", `the shard ${shard.name} has ended: ${shard.result?.message}`);
  }

  async #callWork(shard: SessionLock): Promise<void> {
    const work = this.#work; // The function must not receive the membership as `this`.
    try {
      await work(shard);
    } catch (error) {
      if (resultOfError(error, [shard.signal]).outcome === "failed")
        warn("LOCKD_SHARD_FAILED", `the function of the shard ${shard.name} failed: ${messageOf(error)}`);
      throw error;
    }
  }
}
