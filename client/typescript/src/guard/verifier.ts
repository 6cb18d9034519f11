import { abortable, onAnyAbort, Scope } from "../abort.js";
import type { Client } from "../client.js";
import { inheritedDeadlines } from "../deadlines.js";
import { abortError, deadlineError, LockdError } from "../errors.js";
import { startTimer, stopTimer } from "../real-time.js";
import { shareable } from "../shareable.js";
import { StaleTokenError } from "./token.js";

/** The limit on a check in milliseconds, because the client retries throughout an outage. */
const TIMEOUT = 10_000;

/**
 * How long a query waits for the previous one, in milliseconds. The limit keeps a distant cluster
 * from costing a request two round trips.
 */
const MAX_QUERY_DELAY = 5;

/** A query that the first of its callers runs. */
interface SharedQuery {
  hasStarted: boolean;
  /** Resolves to undefined if the query fails. */
  readonly result: Promise<boolean | undefined>;
}

/**
 * Verifies tokens with the cluster. Concurrent calls for one token share a query, but a call uses
 * only a query that started after the call did. An older response could admit a token that has
 * become stale, or reject a new one.
 *
 * Calls for different tokens share nothing, because the cluster can fail a query for one token.
 * Neither do calls through a wrapper of the client, which may depend on the caller's context.
 */
export class Verifier {
  readonly #client: Pick<Client, "validTokens">;
  /** The newest unfinished query for each token and name. */
  readonly #latest = new Map<string, SharedQuery>();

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
      const isShared = shareable.has(this.#client.validTokens);
      return await (isShared ? this.#share(name, token, scope) : this.#query(name, token, scope));
    } finally {
      clearTimeout(timer);
    }
  }

  async #share(name: string, token: number, scope: Scope): Promise<boolean> {
    const key = `${token} ${name}`;
    const previous = this.#latest.get(key);
    // A query can fail because its own caller has left, so a failure is not shared.
    if (previous && !previous.hasStarted)
      return (await abortable(previous.result, scope)) ?? (await this.#query(name, token, scope));

    const { promise, resolve } = Promise.withResolvers<boolean | undefined>();
    const query = { hasStarted: false, result: promise };
    this.#latest.set(key, query);
    let isValid: boolean | undefined;
    try {
      if (previous) await abortable(waitBriefly(previous), scope);
      query.hasStarted = true;
      isValid = await this.#query(name, token, scope);
      return isValid;
    } finally {
      if (this.#latest.get(key) === query) this.#latest.delete(key);
      resolve(isValid);
    }
  }

  async #query(name: string, token: number, scope: Scope): Promise<boolean> {
    scope.throwIfAborted();
    const controller = new AbortController();
    const valid = abortable(this.#client.validTokens(name, [token], { signal: controller.signal }), scope);
    scope.listen(() => controller.abort(scope.reason));
    return (await valid).includes(token);
  }
}

/** Resolves when the query has finished, or after MAX_QUERY_DELAY. */
function waitBriefly({ result }: SharedQuery): Promise<void> {
  return new Promise((resolve) => {
    const timer = startTimer(resolve, MAX_QUERY_DELAY);
    void result.then(() => {
      stopTimer(timer);
      resolve();
    });
  });
}
