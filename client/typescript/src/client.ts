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

/** A client of one cluster, with one session at a time. It connects at its first call, and keeps the process alive until it is closed. */
export class Client implements AsyncDisposable {
  readonly #context: Context;
  #closed: Promise<void> | undefined;

  constructor(options: ClientOptions = {}) {
    this.#context = new Context(resolveConfig(options));
  }

  /** Waits for a lock, first come, first served. Several names are granted together, with one token. */
  async lock(names: string | readonly string[], options: LockOptions = {}): Promise<Lock> {
    return await new Acquisition(this.#context, names, options).lock();
  }

  /** Returns the lock if it is free now or within `wait`, else undefined. */
  async tryLock(names: string | readonly string[], options: LockOptions = {}): Promise<Lock | undefined> {
    try {
      return await this.lock(names, { ...options, wait: options.wait ?? 0 });
    } catch (error) {
      if (hasCode(error, "not-acquired")) return undefined;
      throw error;
    }
  }

  /**
   * Runs the function under a lock, and then releases the lock. It rejects if the lock was lost or
   * the client was closed while the function ran.
   */
  async withLock<T>(names: string | readonly string[], work: (lock: Lock) => T | Promise<T>, options: LockOptions = {}): Promise<T> {
    await using lock = await this.lock(names, options);
    lock.signal.throwIfAborted();
    const result = await work(lock);
    if (hasCode(lock.signal.reason, "released")) return result;
    lock.signal.throwIfAborted();
    // A revocation may still be in flight. Other errors of the release do not affect the result.
    await lock.release().catch((error: unknown) => {
      if (hasCode(error, "not-held")) throw new LockLostError(`the hold of ${lock.name} ended before its release`);
    });
    return result;
  }

  /** Waits for a lease: a hold that lasts for `ttl` milliseconds, with or without this client. */
  async lease(names: string | readonly string[], options: LeaseOptions): Promise<Lease> {
    return await new Acquisition(this.#context, names, options).lease(options.ttl);
  }

  /** Renews a lease by its reference, and returns it. The token stays the same. */
  async renewLease(ref: string, { ttl, signal }: CallOptions & { ttl: number }): Promise<Lease> {
    return await renewLease(this.#context, parseRef(ref), ttl, signal);
  }

  /** Takes a lease over, with a new token and a new reference. After an abort or a timeout, call it again: it may have worked. */
  async takeLease(ref: string, { ttl, signal }: CallOptions & { ttl: number }): Promise<Lease> {
    using scope = this.#context.scope(signal);
    return await takeLease(this.#context, parseRef(ref), ttl, scope.signal);
  }

  /** Ends a lease by its reference. */
  async releaseLease(ref: string, { signal }: CallOptions = {}): Promise<void> {
    await this.#context.finish(releaseLease(this.#context, parseRef(ref)), signal);
  }

  /**
   * Yields a lock for each term that this client wins. When the body of the loop ends, it resigns and campaigns again.
   * `signal` aborts both the campaign and the signal of the current term.
   */
  campaign(name: string, options: CampaignOptions = {}): AsyncGenerator<Lock, void> {
    return campaign(this.#context, name, options);
  }

  /** Returns who leads an election, or undefined if nobody does. */
  async leader(name: string, options: CallOptions = {}): Promise<Holder | undefined> {
    return (await this.get(name, options))?.holders.find(({ mode }) => mode === "exclusive");
  }

  /** Yields who leads now, and then each new leader or value. It yields undefined when nobody leads. */
  observe(name: string, { signal }: CallOptions = {}): AsyncGenerator<Holder | undefined, void> {
    return leaders(this.watch(name, { signal, current: true }));
  }

  /** Yields what happens to a lock, each event once and in order. It starts with the loop; events wait at the node for a slow one. */
  watch(name: string, options: WatchOptions = {}): AsyncGenerator<WatchEvent, void> {
    return new Watcher(this.#context, name, options).events();
  }

  /** Asks the cluster whether a token belongs to a living holder of the lock. */
  async checkToken(name: string, token: number, { signal }: CallOptions = {}): Promise<TokenCheck> {
    const { fields } = await this.#context.request(Type.CheckTokens, [[[checkName(name), checkInteger("the token", token, 0)]]], signal);
    return readTokenCheck(fields.struct(3).struct(0));
  }

  /** Returns the holders and waiters of a lock, or undefined if it is not in use. */
  async get(name: string, { signal }: CallOptions = {}): Promise<LockInfo | undefined> {
    return readLockInfo((await this.#context.request(Type.Get, getRequest(checkName(name)), signal)).fields);
  }

  /** Yields the locks in use whose names begin with the prefix, sorted by name. */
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

  /** Ends all calls and frees all locks, but not leases. It waits for the cluster for the TTL at most, and never rejects. */
  close(): Promise<void> {
    this.#closed ??= this.#context.close();
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
