import type { IncomingMessage, ServerResponse } from "node:http";
import { abortable } from "../abort.js";
import type { Client } from "../client.js";
import type { CallOptions } from "../context.js";
import { checkName, invalid } from "../validate.js";
import { type Handler, type Middleware, readHold, reject, responseEnded } from "./http.js";
import { checkCallOptions } from "./options.js";
import { checkFence, checkHold, type Fence } from "./token.js";
import { Verifier } from "./verifier.js";

/** The limit on the memory of a gate, which discards its fences when it has this many. */
const MAX_FENCES = 100_000;

/** The name of a lock, or a function that returns the name for a request. */
type Resource<Request> = string | ((request: Request) => string);

/**
 * Protects resources under exclusive and shared locks. Each resource has the name of its lock. For
 * semaphores, use Holders.
 *
 * A gate verifies every token with the cluster, so it also rejects a stale token after a restart,
 * or if another process has served the next holder. It also rejects tokens below the highest floor
 * that it has seen, called the fence. The fence covers a response that arrives late.
 */
export class Gate {
  readonly #verifier: Verifier;
  readonly #floors = new Map<string, bigint>();
  /** The calls that use or wait for each resource. The first call has the resource. */
  readonly #queues = new Map<string, Set<PromiseWithResolvers<void>>>();

  /** Creates a gate that verifies tokens through the client. */
  constructor(client: Pick<Client, "validTokens">) {
    if (typeof client?.validTokens !== "function") {
      const remedy = "use new Gate(client), give each resource the name of its lock, and await admit";
      throw invalid("client", client, `a lockd Client (${remedy})`);
    }
    this.#verifier = new Verifier(client);
  }

  /**
   * Rejects with a StaleTokenError unless the hold may access the resource. The admitted operation
   * must finish before one with a higher floor starts; `run` ensures that.
   */
  async admit(resource: string, hold: Fence, options: CallOptions = {}): Promise<void> {
    const signal = checkCallOptions("Gate.admit", options);
    const { token, floor } = checkHold(hold);
    await this.#verifier.verify(checkName(checkResource(resource)), token, signal);
    const highest = this.#floors.get(resource) ?? 0n;
    checkFence(resource, token, highest);
    if (floor > highest && this.#floors.size >= MAX_FENCES) this.#floors.clear();
    if (floor > highest) this.#floors.set(resource, floor);
  }

  /**
   * Runs `work` if `admit` accepts the hold. Calls for the same resource run one at a time, so a
   * slow write by the previous holder cannot complete after the next holder has read. The signal
   * aborts the wait and the query, but not the work.
   */
  async run<T>(resource: string, hold: Fence, work: () => T | Promise<T>, options: CallOptions = {}): Promise<T> {
    using _ = await this.#enter(resource, hold, checkCallOptions("Gate.run", options));
    return await work();
  }

  /** Discards the fence of a resource. */
  forget(resource: string): void {
    this.#floors.delete(checkResource(resource));
  }

  /**
   * Returns a middleware that passes on the requests that `admit` accepts. It responds with 428 to
   * a missing token, 400 to a malformed token, floor or lock name, 412 to a stale token, and 503 if
   * the cluster query fails.
   *
   * Admitted requests run concurrently, so the handler must check the token again when it writes.
   * `serialize` has no such requirement.
   */
  middleware<Request extends IncomingMessage>(resource: Resource<Request>): Middleware<Request> {
    const nameOf = resolver(resource);
    return async (request, response, next) => {
      const hold = readHold(request, response);
      if (!hold) return;
      const name = checkResource(nameOf(request));
      try {
        await this.admit(name, hold);
      } catch (error) {
        return reject(response, error);
      }
      next();
    };
  }

  /**
   * Wraps a handler with the checks of `middleware`, and runs the requests for each resource one at
   * a time. A request occupies its resource until the handler's promise has settled and the
   * response has ended. The handler must await all its writes, because a client can disconnect at
   * any time.
   */
  serialize<Request extends IncomingMessage, Response extends ServerResponse, Rest extends unknown[]>(
    resource: Resource<Request>,
    handler: Handler<Request, Response, Rest>,
  ): (request: Request, response: Response, ...rest: Rest) => Promise<void> {
    const nameOf = resolver(resource);
    if (typeof handler !== "function") throw invalid("handler", handler, "a function");
    return async (request, response, ...rest) => {
      const hold = readHold(request, response);
      if (!hold) return;
      const name = checkResource(nameOf(request));
      const ended = responseEnded(request, response);
      const disconnected = new AbortController();
      void ended.then(() => disconnected.abort());
      let entered: Disposable;
      try {
        entered = await this.#enter(name, hold, disconnected.signal);
      } catch (error) {
        return disconnected.signal.aborted ? undefined : reject(response, error);
      }
      using _ = entered;
      await handler(request, response, ...rest);
      if (!response.writableEnded) await ended;
    };
  }

  /** Waits for a resource and admits the hold. Disposing of the result frees the resource. */
  async #enter(resource: string, hold: Fence, signal: AbortSignal | undefined): Promise<Disposable> {
    const queue = this.#queues.get(checkResource(resource)) ?? new Set();
    const turn = Promise.withResolvers<void>();
    const advance = (): void => {
      const [first] = queue;
      if (first) first.resolve();
      else this.#queues.delete(resource);
    };
    const leave = (): void => {
      queue.delete(turn);
      advance();
    };
    this.#queues.set(resource, queue.add(turn));
    advance();
    try {
      await abortable(turn.promise, signal);
      await this.admit(resource, hold, { signal });
    } catch (error) {
      leave();
      throw error;
    }
    return { [Symbol.dispose]: leave };
  }
}

function checkResource(resource: string): string {
  if (typeof resource !== "string") throw invalid("resource", resource, "a string");
  return resource;
}

function resolver<Request>(resource: Resource<Request>): (request: Request) => string {
  if (typeof resource === "function") return resource;
  checkResource(resource);
  return () => resource;
}
