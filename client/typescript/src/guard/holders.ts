import type { IncomingMessage } from "node:http";
import type { Client } from "../client.js";
import type { CallOptions } from "../context.js";
import { LockdError } from "../errors.js";
import { checkName, invalid } from "../validate.js";
import { type Middleware, readHold, reject } from "./http.js";
import { checkCallOptions } from "./options.js";
import { checkToken, StaleTokenError, type Token } from "./token.js";

/** The limit on a query in milliseconds, because the client retries throughout an outage. */
const QUERY_TIMEOUT = 10_000;

/**
 * Protects a resource under a semaphore by verifying tokens with the cluster. A floor does not work
 * for semaphores, because the holder that lost its slot need not be the oldest one. The cluster is
 * queried for every request. A cached result would admit a stale token after another process has
 * served the next holder.
 */
export class Holders {
  readonly #client: Pick<Client, "validTokens">;
  readonly #name: string;

  /** Creates the guard for the semaphore with the given name. */
  constructor(client: Pick<Client, "validTokens">, name: string) {
    if (typeof client?.validTokens !== "function") throw invalid("client", client, "a lockd Client");
    this.#client = client;
    this.#name = checkName(name);
  }

  /**
   * Rejects with a StaleTokenError unless the token currently holds the lock. An admitted operation
   * must finish before another holder is admitted; use the resource's own mutex to ensure that.
   */
  async admit(token: Token, options: CallOptions = {}): Promise<void> {
    const signal = checkCallOptions("Holders.admit", options);
    const number = Number(checkToken(token));
    // The cluster never issues a token that a number cannot represent.
    const valid = Number.isSafeInteger(number) ? await this.#query(number, signal) : [];
    if (!valid.includes(number))
      throw new StaleTokenError(`${token} does not hold the lock ${JSON.stringify(this.#name)}`);
  }

  async #query(token: number, signal: AbortSignal | undefined): Promise<number[]> {
    const timeout = new AbortController();
    const timer = setTimeout(() => {
      const message = `check holders of ${JSON.stringify(this.#name)}: the cluster did not respond`;
      timeout.abort(new LockdError("unavailable", message));
    }, QUERY_TIMEOUT);
    try {
      return await this.#client.validTokens(this.#name, [token], {
        signal: signal ? AbortSignal.any([signal, timeout.signal]) : timeout.signal,
      });
    } catch (error) {
      throw timeout.signal.aborted ? timeout.signal.reason : error;
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Returns a middleware that passes on the requests that `admit` accepts. It rejects other
   * requests like the middleware of a Gate.
   */
  middleware(): Middleware<IncomingMessage> {
    return async (request, response, next) => {
      const hold = readHold(request, response);
      if (!hold) return;
      try {
        await this.admit(hold.token);
      } catch (error) {
        return reject(response, error);
      }
      next();
    };
  }
}
