import { LockdError } from "./errors.js";

interface Entry {
  token: number;
  end(reason: LockdError): void;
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
  /** The pending renewals that do not overlap a release or takeover. */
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

  end(token: number, reason: LockdError): void {
    for (const ref of this.#byToken.get(token) ?? []) ref.deref()?.end(reason);
  }

  /** Sends a release or takeover. The local lease ends first, because the response may be lost. */
  async trackEnd<T>(token: number, reason: LockdError, send: () => Promise<T>): Promise<T> {
    const request = { token };
    this.#ending.add(request);
    for (const renewal of this.#renewing) if (renewal.token === token) this.#renewing.delete(renewal);
    this.end(token, reason);
    try {
      return await send();
    } finally {
      this.#ending.delete(request);
    }
  }

  /** Sends a renewal, and rejects with not-held if a release or takeover overlaps it. */
  async trackRenewal<T>(token: number, send: () => Promise<T>): Promise<T> {
    const renewal = { token };
    if (![...this.#ending].some((request) => request.token === token)) this.#renewing.add(renewal);
    try {
      const result = await send();
      if (this.#renewing.has(renewal)) return result;
      throw new LockdError("not-held", "the lease was released or taken over during the renewal");
    } finally {
      this.#renewing.delete(renewal);
    }
  }
}
