import dns, { type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { performance } from "node:perf_hooks";
import { sleep } from "./abort.js";

/** The time, in milliseconds, after which a lookup that has not finished is repeated. */
const LOOKUP_TIMEOUT = 30_000;

type Result = [error: NodeJS.ErrnoException | null, address: string | LookupAddress[], family?: number | undefined];

/**
 * Resolves the host names of nodes. If a lookup is slow or the DNS servers are unavailable, it
 * returns the previous addresses, so that a session can still reconnect.
 *
 * A lookup occupies a thread of Node.js and cannot be canceled, so connection attempts share it.
 */
export class Resolver {
  readonly #maxWait: number;
  readonly #previous = new Map<string, Result>();
  readonly #pending = new Map<string, { start: number; result: Promise<Result> }>();

  /** `maxWait` is how long to wait for a lookup if there are previous addresses. */
  constructor(maxWait: number) {
    this.#maxWait = maxWait;
  }

  /** Returns the `lookup` option of a socket. */
  wrap(lookup: LookupFunction = dns.lookup as LookupFunction): LookupFunction {
    return (hostname, options, callback) => {
      const key = JSON.stringify([hostname, options]);
      void this.#resolve(key, (done) => lookup(hostname, options, done)).then((result) => callback(...result));
    };
  }

  async #resolve(key: string, lookup: (done: (...result: Result) => void) => void): Promise<Result> {
    let pending = this.#pending.get(key);
    if (!pending || performance.now() - pending.start > LOOKUP_TIMEOUT) {
      const result = new Promise<Result>((resolve) => lookup((...values) => resolve(values)))
        .catch((error: Error): Result => [error, []])
        .then((values) => this.#record(key, values));
      pending = { start: performance.now(), result };
      this.#pending.set(key, pending);
    }
    if (!this.#previous.has(key)) return await pending.result;
    await sleep(this.#maxWait, undefined, pending.result);
    return this.#previous.get(key) ?? (await pending.result);
  }

  #record(key: string, result: Result): Result {
    const [error] = result;
    this.#pending.delete(key);
    if (!error) this.#previous.set(key, result);
    else if (error.code === "ENOTFOUND") this.#previous.delete(key);
    return result;
  }
}
