import type { IncomingMessage } from "node:http";
import type { Client } from "../client.js";
import type { CallOptions } from "../context.js";
import { checkName, invalid } from "../validate.js";
import { type Middleware, readHold, reject } from "./http.js";
import { checkCallOptions } from "./options.js";
import { checkToken, StaleTokenError, type Token } from "./token.js";

/**
 * Protects a resource under a semaphore by verifying tokens with the cluster. A floor does not work
 * for semaphores, because the holder that lost its slot need not be the oldest one. The cluster is
 * queried once for each new token.
 */
export class Holders {
  readonly #client: Pick<Client, "validTokens">;
  readonly #name: string;
  /** The tokens that were valid at the last query. The set is replaced, never modified. */
  #cached: ReadonlySet<number> = new Set();

  /** Creates the guard for the semaphore with the given name. */
  constructor(client: Pick<Client, "validTokens">, name: string) {
    if (typeof client?.validTokens !== "function") throw invalid("client", client, "a lockd Client");
    this.#client = client;
    this.#name = checkName(name);
  }

  /**
   * Rejects with a StaleTokenError unless the token may access the resource. Once a new holder has
   * been admitted, the previous holder of its slot is rejected. An admitted operation must finish
   * before another holder is admitted; use the resource's own mutex to ensure that.
   */
  async admit(token: Token, options: CallOptions = {}): Promise<void> {
    const signal = checkCallOptions("Holders.admit", options);
    const number = Number(checkToken(token));
    while (!this.#cached.has(number)) {
      const cached = this.#cached;
      // A long list takes several requests. The new token comes first, so that the holder that it
      // replaced is checked after the replacement.
      // The cluster never issues a token that a number cannot represent.
      const valid = Number.isSafeInteger(number)
        ? await this.#client.validTokens(this.#name, [number, ...cached], { signal })
        : [];
      if (!valid.includes(number)) throw new StaleTokenError(`${token} no longer holds ${JSON.stringify(this.#name)}`);
      // If a concurrent call has admitted a new holder, that holder may have replaced this one.
      if (this.#cached === cached) this.#cached = new Set(valid);
    }
  }

  /**
   * Returns a middleware that passes on the requests that `admit` accepts. It rejects other
   * requests like the middleware of a Gate, and responds with 503 if the cluster query fails.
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
