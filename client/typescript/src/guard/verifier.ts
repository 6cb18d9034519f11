import { abortable, onAnyAbort, Scope } from "../abort.js";
import type { Client } from "../client.js";
import { inheritedDeadlines } from "../deadlines.js";
import { abortError, deadlineError, LockdError } from "../errors.js";
import { StaleTokenError } from "./token.js";

/** The limit on a check in milliseconds, because the client retries throughout an outage. */
const TIMEOUT = 10_000;

/**
 * Verifies tokens with the cluster. Concurrent calls for one token share a query, but a call uses
 * only a query that started after the call did. An older response could admit a token that has
 * become stale, or reject a new one.
 *
 * Calls for different tokens share nothing, because the cluster can fail a query for one token.
 */
export class Verifier {
  readonly #client: Pick<Client, "validTokens">;
  /** The shared query for each token and name. It resolves to undefined if it fails. */
  readonly #running = new Map<string, Promise<boolean | undefined>>();

  constructor(client: Pick<Client, "validTokens">) {
    this.#client = client;
  }

  /** Rejects with a StaleTokenError unless the token currently holds the lock. */
  async verify(name: string, token: bigint, signal: AbortSignal | undefined): Promise<void> {
    const number = Number(token);
    // The cluster never issues a token that a number cannot represent.
    const isValid = Number.isSafeInteger(number) && (await this.#checkInTime(name, number, signal));
    if (!isValid) throw new StaleTokenError(`${token} does not hold the lock ${JSON.stringify(name)}`);
  }

  async #checkInTime(name: string, token: number, signal: AbortSignal | undefined): Promise<boolean> {
    const problem = () => `check holders of ${JSON.stringify(name)}: the cluster did not respond`;
    using scope = new Scope(signal, undefined, abortError);
    using _ = onAnyAbort(inheritedDeadlines(), (reason) => scope.abort(deadlineError(reason, problem())));
    const timer = setTimeout(() => scope.abort(new LockdError("unavailable", problem())), TIMEOUT);
    try {
      return await this.#check(name, token, scope);
    } finally {
      clearTimeout(timer);
    }
  }

  async #check(name: string, token: number, scope: Scope): Promise<boolean> {
    const key = `${token} ${name}`;
    const earlier = this.#running.get(key);
    if (earlier) await abortable(earlier, scope);
    const later = this.#running.get(key);
    // A query can fail because its own caller has left, so a failure is not shared.
    if (later) return (await abortable(later, scope)) ?? (await this.#query(name, token, scope));

    const query = this.#query(name, token, scope);
    const finish = (isValid?: boolean) => {
      this.#running.delete(key);
      return isValid;
    };
    this.#running.set(
      key,
      query.then(finish, () => finish()),
    );
    return await query;
  }

  async #query(name: string, token: number, scope: Scope): Promise<boolean> {
    scope.throwIfAborted();
    const controller = new AbortController();
    const valid = abortable(this.#client.validTokens(name, [token], { signal: controller.signal }), scope);
    scope.listen(() => controller.abort(scope.reason));
    return (await valid).includes(token);
  }
}
