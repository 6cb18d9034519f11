import { LockBrokenError } from "./errors.js";

/** How many revocations are stored in addition to one for each hold and each pending request. */
export const SPARE_REVOCATIONS = 1024;

export interface Revocation {
  error: LockBrokenError;
  /** The deadline by which the holder must stop. */
  until: number;
}

/** The tokens of the existing holds. */
type Holds = Pick<ReadonlySet<number>, "has" | "size">;

/**
 * Stores the revocations of a session, which can arrive before the grants that they revoke.
 *
 * To bound the size, the lowest tokens are evicted. If a grant arrives later and its token is not
 * above the highest evicted token, it counts as revoked. An eviction therefore never leaves a
 * revoked hold valid.
 */
export class Revocations {
  readonly #byToken = new Map<number, Revocation>();
  #highestEvicted = 0;

  /** Stores the revocation unless the token already has one with an earlier deadline. */
  add(token: number, revocation: Revocation): void {
    if (revocation.until < (this.#byToken.get(token)?.until ?? Infinity)) this.#byToken.set(token, revocation);
  }

  /** Evicts old revocations, except those of existing holds. */
  trim(holds: Holds, pending: number): void {
    if (this.#byToken.size <= holds.size + pending + SPARE_REVOCATIONS) return;
    const unclaimed = [...this.#byToken.keys()].filter((token) => !holds.has(token)).sort((a, b) => a - b);
    for (const token of unclaimed.slice(0, -(pending + SPARE_REVOCATIONS / 2))) {
      this.#byToken.delete(token);
      this.#highestEvicted = Math.max(this.#highestEvicted, token);
    }
  }

  /** Returns the revocation of a new grant. The grant may re-enter one of the existing holds. */
  find(name: string, token: number, holds: Holds): Revocation | undefined {
    const stored = this.#byToken.get(token);
    if (stored || token > this.#highestEvicted || holds.has(token)) return stored;
    return { until: -Infinity, error: new LockBrokenError(name, "", "the grant arrived after too many revocations") };
  }
}
