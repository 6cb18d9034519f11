import dns from "node:dns";
import { isIP, type LookupFunction } from "node:net";
import { sleep } from "./abort.js";
import { startTimer, stopTimer } from "./real-time.js";

/** The time, in milliseconds, after which a lookup fails. */
const LOOKUP_TIMEOUT = 30_000;
/** The hints that net.connect uses. */
const HINTS = process.platform === "win32" ? 0 : dns.ADDRCONFIG;

/**
 * Resolves the host names of nodes. If a lookup is slow or the DNS servers are unavailable, it
 * returns the previous addresses, so that a session can still reconnect.
 *
 * A lookup occupies a thread of Node.js and cannot be canceled, so connection attempts share it.
 */
export class Resolver {
  readonly #maxWait: number;
  readonly #previous = new Map<string, string[]>();
  readonly #pending = new Map<string, Promise<string[]>>();

  /** `maxWait` is how long to wait for a lookup if there are previous addresses. */
  constructor(maxWait: number) {
    this.#maxWait = maxWait;
  }

  /** Returns the IP addresses of a host. */
  async resolve(host: string, lookup: LookupFunction = dns.lookup as LookupFunction): Promise<string[]> {
    if (isIP(host)) return [host];
    const pending = this.#pending.get(host) ?? this.#lookUp(host, lookup).finally(() => this.#pending.delete(host));
    this.#pending.set(host, pending);
    if (this.#previous.has(host)) await sleep(this.#maxWait, undefined, pending);
    return this.#previous.get(host) ?? (await pending);
  }

  async #lookUp(host: string, lookup: LookupFunction): Promise<string[]> {
    const { promise, resolve, reject } = Promise.withResolvers<string[]>();
    const timer = startTimer(() => reject(new Error("the name lookup timed out")), LOOKUP_TIMEOUT).unref();
    try {
      lookup(host, { all: true, hints: HINTS }, (error, found) => {
        if (error?.code === "ENOTFOUND") this.#previous.delete(host);
        if (error) reject(error);
        else resolve(typeof found === "string" ? [found] : found.map(({ address }) => address));
      });
      const addresses = [...new Set(await promise)];
      this.#previous.set(host, addresses);
      return addresses;
    } finally {
      stopTimer(timer);
    }
  }
}
