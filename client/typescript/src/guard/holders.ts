import type { IncomingMessage } from "node:http";
import type { Client } from "../client.js";
import type { CallOptions } from "../context.js";
import { checkName, invalid } from "../validate.js";
import { type Middleware, readHold, reject } from "./http.js";
import { checkCallOptions } from "./options.js";
import { checkToken, type Token } from "./token.js";
import { Verifier } from "./verifier.js";

/**
 * Protects a resource under a semaphore by verifying tokens with the cluster. A floor does not work
 * for semaphores, because the holder that lost its slot need not be the oldest one.
 *
 * Every request is verified by a query that starts after its arrival. A cached result would admit a
 * stale token after another process has served the next holder. Concurrent requests with the same
 * token share queries, unless the guard has a wrapper of the client.
 */
export class Holders {
  readonly #verifier: Verifier;
  readonly #name: string;

  /** Creates the guard for the semaphore with the given name. */
  constructor(client: Pick<Client, "validTokens">, name: string) {
    if (typeof client?.validTokens !== "function") throw invalid("client", client, "a lockd Client");
    this.#verifier = new Verifier(client);
    this.#name = checkName(name);
  }

  /**
   * Rejects with a StaleTokenError unless the token currently holds the lock. An admitted operation
   * must finish before another holder is admitted; use the resource's own mutex to ensure that.
   */
  async admit(token: Token, options: CallOptions = {}): Promise<void> {
    const signal = checkCallOptions("Holders.admit", options);
    await this.#verifier.verify(this.#name, checkToken(token), signal);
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
