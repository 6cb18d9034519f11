import { type LockBrokenError, LockdError } from "./errors.js";
import { TokenMap } from "./token-map.js";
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
  /** The end reason of each pending release or takeover. */
  readonly #ending = new TokenMap<LockdError>();
  /** The tokens of the leases that an unanswered request may end at any time. */
  readonly #inDoubt = new Set<number>();
  /** The pending renewals. One is overlapped if its lease has ended locally since it started. */
  readonly #renewing = new TokenMap<{ isOverlapped: boolean }>();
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
    for (const renewal of this.#renewing.get(token)) renewal.isOverlapped = true;
    const leases = this.#withToken(token);
    for (const lease of leases) lease.markEnded(reason);
    for (const lease of leases) lease.end(reason);
  }

  #withToken(token: number): Entry[] {
    return [...(this.#byToken.get(token) ?? [])].flatMap((ref) => ref.deref() ?? []);
  }

  /** Sends a release or takeover. The local lease ends first, because the response may be lost. */
  async trackEnd<T>(token: number, reason: LockdError, send: () => Promise<T>): Promise<T> {
    this.#ending.add(token, reason);
    this.end(token, reason);
    try {
      return await send();
    } finally {
      this.#ending.delete(token, reason);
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
    const renewal = { isOverlapped: this.#ending.has(token) };
    this.#renewing.add(token, renewal);
    return {
      throwIfEnded: () => {
        if (renewal.isOverlapped)
          throw new LockdError("not-held", "the lease was released or taken over during the renewal");
      },
      [Symbol.dispose]: () => this.#renewing.delete(token, renewal),
    };
  }
}
