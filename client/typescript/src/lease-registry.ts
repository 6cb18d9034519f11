import type { LockdError } from "./errors.js";

interface Entry {
  token: number;
  end(reason: LockdError): void;
}

/** Finds the leases of a client by token. It refers to them weakly, because a program may leave a lease to another one. */
export class LeaseRegistry {
  /** The new ids of takeovers that got no answer, by the id of the old lease. Only a repeat with that id finds the grant. */
  readonly unansweredTakeovers: Map<string, Buffer> = new Map();
  readonly #byToken = new Map<number, Set<WeakRef<Entry>>>();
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
}
