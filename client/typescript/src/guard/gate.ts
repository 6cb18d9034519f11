import type { IncomingMessage, ServerResponse } from "node:http";
import { abortable } from "../abort.js";
import type { CallOptions } from "../context.js";
import { invalid } from "../validate.js";
import { type Handler, type Middleware, readHold, reject, responseEnded } from "./http.js";
import { checkCallOptions } from "./options.js";
import { checkFence, checkHold, type Fence } from "./token.js";

/** The name of a resource, or a function that returns the name for a request. */
type Resource<Request> = string | ((request: Request) => string);

/**
 * Protects resources under exclusive and shared locks. For each resource, it records the highest
 * floor that it has seen and rejects tokens below it. For semaphores, use Holders.
 *
 * A gate keeps one number per resource in memory. If the check must survive a restart or cover
 * several processes, store the floor with the data instead.
 */
export class Gate {
  readonly #floors = new Map<string, bigint>();
  /** The calls that use or wait for each resource. The first call has the resource. */
  readonly #queues = new Map<string, Set<PromiseWithResolvers<void>>>();

  /**
   * Raises the floor of a resource, or throws a StaleTokenError if the token is below it. The
   * admitted operation must finish before one with a higher floor starts; `run` ensures that.
   */
  admit(resource: string, hold: Fence): void {
    const { token, floor } = checkHold(hold);
    const highest = this.#floors.get(checkResource(resource)) ?? 0n;
    checkFence(resource, token, highest);
    if (floor > highest) this.#floors.set(resource, floor);
  }

  /**
   * Runs `work` if `admit` accepts the hold. Calls for the same resource run one at a time, so a
   * slow write by the previous holder cannot complete after the next holder has read. The signal
   * aborts only the wait.
   */
  async run<T>(resource: string, hold: Fence, work: () => T | Promise<T>, options: CallOptions = {}): Promise<T> {
    using _ = await this.#enter(resource, hold, checkCallOptions("Gate.run", options));
    return await work();
  }

  /** Discards the floor of a resource. Call it after the resource has been deleted. */
  forget(resource: string): void {
    this.#floors.delete(checkResource(resource));
  }

  /**
   * Returns a middleware that passes on the requests that `admit` accepts. It responds with 428 to
   * a missing token, 400 to a malformed token or floor, and 412 to a stale token.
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
        this.admit(name, hold);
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
      this.admit(resource, hold);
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
