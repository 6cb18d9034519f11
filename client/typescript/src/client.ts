import { Acquisition, type LeaseOptions, type LockOptions } from "./acquire.js";
import { type ClientOptions, resolveConfig } from "./config.js";
import { type CallOptions, Context } from "./context.js";
import { type CampaignOptions, campaign, leaders } from "./election.js";
import { hasCode, LockLostError } from "./errors.js";
import { type Lease, parseRef, releaseLease, renewLease, takeLease } from "./lease.js";
import type { Lock } from "./lock.js";
import { checkInteger, checkName, checkPrefix } from "./validate.js";
import {
  getRequest,
  getRequestWithLiveness,
  type Holder,
  type LockInfo,
  type LockSummary,
  readLockInfo,
  readSummary,
  readTokenCheck,
  type TokenCheck,
} from "./views.js";
import { type WatchEvent, Watcher, type WatchOptions } from "./watch.js";
import { Type } from "./wire.js";

const PAGE_SIZE = 1000;

export interface GetOptions extends CallOptions {
  /**
   * Sets the `liveness` property of each holder and waiter. The node then sends one additional
   * request to the cluster's leader.
   */
  liveness?: boolean | undefined;
}

/**
 * A client for a lockd cluster. It connects on the first call, uses one session at a time, and
 * keeps the process alive until it is closed.
 */
export class Client implements AsyncDisposable {
  readonly #context: Context;
  #closed: Promise<void> | undefined;

  constructor(options: ClientOptions = {}) {
    this.#context = new Context(resolveConfig(options));
  }

  /**
   * Acquires a lock, waiting in FIFO order. Multiple names are granted atomically with a single
   * fencing token.
   */
  async lock(names: string | readonly string[], options: LockOptions = {}): Promise<Lock> {
    return await new Acquisition(this.#context, names, options).lock();
  }

  /** Acquires a lock if it is free now or within `wait`. Otherwise, returns undefined. */
  async tryLock(names: string | readonly string[], options: LockOptions = {}): Promise<Lock | undefined> {
    try {
      return await this.lock(names, { ...options, wait: options.wait ?? 0 });
    } catch (error) {
      if (hasCode(error, "not-acquired")) return undefined;
      throw error;
    }
  }

  /**
   * Runs `work` while holding a lock, and then releases the lock. It rejects if the lock was lost
   * or the client was closed while `work` ran.
   */
  async withLock<T>(
    names: string | readonly string[],
    work: (lock: Lock) => T | Promise<T>,
    options: LockOptions = {},
  ): Promise<T> {
    await using lock = await this.lock(names, options);
    lock.signal.throwIfAborted();
    const result = await work(lock);
    if (hasCode(lock.signal.reason, "released")) return result;
    lock.signal.throwIfAborted();
    // A not-held error means that the lock was revoked and the notification has not arrived yet.
    // All other release errors are ignored.
    await lock.release().catch((error: unknown) => {
      if (hasCode(error, "not-held")) throw new LockLostError(`${lock.name} was lost before it was released`);
    });
    return result;
  }

  /** Acquires a lease, which lasts for `ttl` milliseconds even if this client exits. */
  async lease(names: string | readonly string[], options: LeaseOptions): Promise<Lease> {
    return await new Acquisition(this.#context, names, options).lease(options.ttl);
  }

  /** Renews the lease identified by `ref` and returns it. The token does not change. */
  async renewLease(ref: string, { ttl, signal }: CallOptions & { ttl: number }): Promise<Lease> {
    return await renewLease(this.#context, parseRef(ref), ttl, signal);
  }

  /**
   * Takes over a lease. The new lease has a new token and reference. An aborted or timed-out call
   * may have succeeded, so retry it to obtain the result.
   */
  async takeLease(ref: string, { ttl, signal }: CallOptions & { ttl: number }): Promise<Lease> {
    using scope = this.#context.scope(signal);
    return await takeLease(this.#context, parseRef(ref), ttl, scope.signal);
  }

  /** Releases the lease identified by `ref`. */
  async releaseLease(ref: string, { signal }: CallOptions = {}): Promise<void> {
    await this.#context.finish(releaseLease(this.#context, parseRef(ref)), signal);
  }

  /**
   * Runs for election, and yields a lock each time this client becomes the leader. After each loop
   * iteration, the client resigns and campaigns again. `signal` aborts both the campaign and the
   * signal of the current lock.
   */
  campaign(name: string, options: CampaignOptions = {}): AsyncGenerator<Lock, void> {
    return campaign(this.#context, name, options);
  }

  /** Returns the leader of an election, or undefined if there is no leader. */
  async leader(name: string, options: GetOptions = {}): Promise<Holder | undefined> {
    return (await this.get(name, options))?.holders.find(({ mode }) => mode === "exclusive");
  }

  /**
   * Yields the current leader, and then each new leader or value. It yields undefined when there is
   * no leader.
   */
  observe(name: string, { signal }: CallOptions = {}): AsyncGenerator<Holder | undefined, void> {
    return leaders(this.watch(name, { signal, current: true }));
  }

  /**
   * Yields the events of a lock in order, without duplicates. The watch starts when iteration
   * starts. If the consumer is slow, the node buffers the events.
   */
  watch(name: string, options: WatchOptions = {}): AsyncGenerator<WatchEvent, void> {
    return new Watcher(this.#context, name, options).events();
  }

  /** Checks whether a token belongs to a current holder of the lock. */
  async checkToken(name: string, token: number, { signal }: CallOptions = {}): Promise<TokenCheck> {
    const { fields } = await this.#context.request(
      Type.CheckTokens,
      [[[checkName(name), checkInteger("token", token, 0)]]],
      signal,
    );
    return readTokenCheck(fields.struct(3).struct(0));
  }

  /** Returns the holders and waiters of a lock, or undefined if it is not in use. */
  async get(name: string, { signal, liveness = false }: GetOptions = {}): Promise<LockInfo | undefined> {
    const request = liveness ? getRequestWithLiveness(checkName(name)) : getRequest(checkName(name));
    return readLockInfo((await this.#context.request(Type.Get, request, signal)).fields, liveness);
  }

  /** Yields the active locks whose names start with the prefix, sorted by name. */
  async *list(prefix = "", { signal }: CallOptions = {}): AsyncGenerator<LockSummary, void> {
    for (let after = "", more = true; more; ) {
      const { fields } = await this.#context.request(Type.List, [false, checkPrefix(prefix), after, PAGE_SIZE], signal);
      const locks = fields.structs(5).map(readSummary);
      const last = locks.at(-1)?.name ?? after;
      const next = fields.string(6);
      after = Buffer.compare(Buffer.from(next), Buffer.from(last)) > 0 ? next : last;
      more = fields.boolean(4);
      yield* locks;
    }
  }

  /**
   * Aborts all pending calls and releases all locks except leases. It waits at most one TTL for the
   * cluster to respond, and never rejects.
   */
  close(): Promise<void> {
    this.#closed ??= this.#context.close();
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
