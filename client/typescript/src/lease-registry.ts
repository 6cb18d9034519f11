import { type LockBrokenError, LockdError } from "./errors.js";
import type { Grant } from "./views.js";

/** A handle of a lease. A lease can have several handles, which every operation keeps in sync. */
export interface Entry extends Grant {
  readonly names: readonly [string, ...string[]];
  readonly isLost: boolean;
  readonly lockDelay: number | undefined;
  hasId(id: Buffer): boolean;
  markEnded(reason: LockdError): void;
  end(reason: LockdError): void;
  /** Records a successful renewal that was sent at the given time. */
  handleRenewal(sent: number, ttl: number, broken: LockBrokenError | undefined): void;
  /** Records a release request. After a failure, a `delayed` one can be replaced by another. */
  handleRelease(result: Promise<void>, delayed: boolean): void;
  /** Prevents the end of an `await using` block from releasing the lease. */
  keepOnDispose(): void;
}

export interface Renewal extends Disposable {
  /**
   * Throws not-held if a release or takeover overlaps the renewal. No `await` may separate this
   * check from the creation of a handle.
   */
  throwIfEnded(): void;
}

/**
 * Tracks the leases of a client by token. It uses weak references, because a program may drop a
 * lease without releasing it, for example if another process will release it.
 */
export class LeaseRegistry {
  /**
   * The new lease ID of each takeover that received no response, keyed by the old lease ID. A retry
   * must reuse the new ID to receive the grant.
   */
  readonly pendingTakeoverIds: Map<string, Buffer> = new Map();
  readonly #byToken = new Map<number, Set<WeakRef<Entry>>>();
  /** The token of each pending release or takeover. */
  readonly #ending = new Set<{ token: number }>();
  /** The tokens of the leases that an unanswered request may end at any time. */
  readonly #inDoubt = new Set<number>();
  /** The pending renewals of leases that have not ended locally since the renewal started. */
  readonly #renewing = new Set<{ token: number }>();
  readonly #collected = new FinalizationRegistry<[number, WeakRef<Entry>]>(([token, ref]) => {
    const refs = this.#byToken.get(token);
    if (refs?.delete(ref) && refs.size === 0) this.#byToken.delete(token);
  });

  add(lease: Entry): void {
    const ref = new WeakRef(lease);
    const refs = this.#byToken.get(lease.token) ?? new Set();
    this.#byToken.set(lease.token, refs.add(ref));
    this.#collected.register(lease, [lease.token, ref]);
  }

  /** Returns the handles of a lease, oldest first. */
  handles(token: number, id: Buffer): Entry[] {
    return this.#withToken(token).filter((lease) => lease.hasId(id));
  }

  /** Ends all handles before it runs the listeners of any of them. */
  end(token: number, reason: LockdError): void {
    for (const renewal of this.#renewing) if (renewal.token === token) this.#renewing.delete(renewal);
    const leases = this.#withToken(token);
    for (const lease of leases) lease.markEnded(reason);
    for (const lease of leases) lease.end(reason);
  }

  #withToken(token: number): Entry[] {
    return [...(this.#byToken.get(token) ?? [])].flatMap((ref) => ref.deref() ?? []);
  }

  /** Sends a release or takeover. The local lease ends first, because the response may be lost. */
  async trackEnd<T>(token: number, reason: LockdError, send: () => Promise<T>): Promise<T> {
    const request = { token };
    this.#ending.add(request);
    this.end(token, reason);
    try {
      return await send();
    } finally {
      this.#ending.delete(request);
    }
  }

  /** Prevents all further renewals, because a request that ends the lease may still arrive. */
  markInDoubt(token: number): void {
    this.#inDoubt.add(token);
  }

  /** Tracks a renewal until the result is disposed. */
  startRenewal(token: number): Renewal {
    if (this.#inDoubt.has(token))
      throw new LockdError("not-held", "an earlier request to release, take over or break the lease may take effect");
    const renewal = { token };
    if (![...this.#ending].some((request) => request.token === token)) this.#renewing.add(renewal);
    return {
      throwIfEnded: () => {
        if (!this.#renewing.has(renewal))
          throw new LockdError("not-held", "the lease was released or taken over during the renewal");
      },
      [Symbol.dispose]: () => void this.#renewing.delete(renewal),
    };
  }
}
