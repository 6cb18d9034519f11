// The client's side of lockd/testing. A program may create its client before it imports
// lockd/testing, so a client selects its context on each call.

import type { Scope, Signal } from "./abort.js";
import { type ClientOptions, DEFAULT_ENDPOINT, resolveConfig, splitAddresses } from "./config.js";
import { type Attempt, type CallTimeout, Context } from "./context.js";
import { env } from "./environment.js";
import { LockBrokenError, LockdError, LockLostError } from "./errors.js";
import { BaseHold } from "./hold.js";
import { SessionLock } from "./lock.js";
import type { Session } from "./session.js";

/** An address of a test node, and the contexts that use it. */
export interface Route {
  readonly endpoint: string;
  readonly contexts: Set<TestContext>;
}

/** The test nodes of a process. */
export interface Router {
  /** Returns the route of a running node that has this endpoint. */
  find(endpoint: string): Route | undefined;
  /** Returns the route for clients without endpoints, or the reason that there is none. */
  defaultRoute(): Route | string;
}

/** The router is global because a test runner can load several copies of this package. */
export const ROUTER: unique symbol = Symbol.for("lockd.testing.router");
export const globals = globalThis as { [ROUTER]?: Router };

const DEFAULT_ADDRESS = /^(\w+:\/\/)?(127\.0\.0\.1|localhost|\[::1\])(:7400)?\/?$/;

/** Provides the context of a client: its own, or a new one for each test node. */
export class ContextSelector {
  /** The context that the client uses unless lockd/testing is loaded. */
  readonly own: Context;
  readonly #options: ClientOptions;
  readonly #endpoints: string;
  /** Whether the client has no endpoints other than those that it would use by default. */
  readonly #usesDefault: boolean;
  #test: TestContext | undefined;

  constructor(options: ClientOptions) {
    const endpoints = splitAddresses(options.endpoints ?? DEFAULT_ENDPOINT).join();
    this.#options = options;
    this.#endpoints = endpoints;
    this.#usesDefault = DEFAULT_ADDRESS.test(endpoints) || endpoints === splitAddresses(env("LOCKD_ENDPOINTS")).join();
    const router = globals[ROUTER];
    const route = router?.find(endpoints);
    const isRouted = router && (this.#usesDefault || route);
    // A routed client never connects with its own context, so its certificates need not exist.
    this.own = new Context(resolveConfig(isRouted ? forTestNode(options, "unused.invalid") : options));
    if (route) this.#contextFor(route);
  }

  get current(): Context {
    const router = globals[ROUTER];
    if (!router) return this.own;
    if (this.own.closing.aborted || this.own.lifecycle.draining.aborted) return this.#test ?? this.own;
    const route = router.find(this.#endpoints) ?? (this.#usesDefault ? router.defaultRoute() : undefined);
    if (route === undefined) return this.#test ?? this.own;
    if (typeof route === "string") throw new LockdError("invalid", route);
    return this.#contextFor(route);
  }

  #contextFor(route: Route): TestContext {
    if (!this.#test || !route.contexts.has(this.#test)) {
      this.#test = new TestContext(resolveConfig(forTestNode(this.#options, route.endpoint)));
      route.contexts.add(this.#test);
    }
    return this.#test;
  }

  async shutdown(deadline: Scope): Promise<boolean> {
    const drained = await Promise.all([this.own, this.#test].map((context) => context?.lifecycle.shutdown(deadline)));
    return !drained.includes(false);
  }

  async close(): Promise<void> {
    await Promise.all([this.own.close(), this.#test?.close()]);
  }
}

function forTestNode(options: ClientOptions, endpoint: string): ClientOptions {
  const { caFile, certFile, keyFile, credentialFile, ...rest } = options;
  return { ...rest, endpoints: endpoint, tls: false, credential: "" };
}

/** A context whose holds and calls a test can end before their deadlines. */
export class TestContext extends Context {
  readonly #holds = new Map<BaseHold, Session>();
  /** The scope of each call, and whether the call may still wait for a lock. */
  readonly #calls = new Map<Scope, () => boolean>();

  override async withSession<T>(attempt: Attempt<T>, signal: Signal): Promise<T> {
    return await super.withSession(async (session, signal) => {
      const result = await attempt(session, signal);
      if (result instanceof BaseHold) this.#holds.set(result, session);
      return result;
    }, signal);
  }

  override limit(scope: Scope, wait = 0, timeout: CallTimeout = this.defaultTimeout): Scope {
    const waitsUntil = this.clock.now() + wait;
    this.#calls.set(scope, () => timeout.mayWait() && this.clock.now() < waitsUntil);
    return super.limit(scope, wait, timeout);
  }

  /** The names that this context has held. */
  get heldNames(): string[] {
    return [...this.#holds.keys()].flatMap(({ names }) => names);
  }

  /** Reports whether this context has acquired the token and still holds it. */
  holds(token: number): boolean {
    return [...this.#holds.keys()].some((hold) => hold.token === token && hold.held);
  }

  /** Forgets the finished runs that keep the job from running again, and reports whether there were any. */
  forgetFinalRuns(name: string): boolean {
    const runs = [...this.#holds.keys()].filter((hold) => hold.name === name && hold.isFinalRun);
    for (const run of runs) this.#holds.delete(run);
    return runs.length > 0;
  }

  /** Ends the holds with the token, as the notification of a break does. */
  revoke(name: string, token: number, by: string): void {
    const error = new LockBrokenError(name, by, "");
    this.leases.end(token, error);
    for (const hold of this.#holds.keys())
      if (hold.token === token && hold instanceof SessionLock) hold.revoke({ error, until: -Infinity });
  }

  /** Ends the holds with the token, as their deadline does. A lock ends with its whole session. */
  expire(name: string, token: number): void {
    this.leases.end(token, new LockLostError(`the lease of ${name} has expired`));
    for (const [hold, session] of this.#holds)
      if (hold.token === token && hold instanceof SessionLock)
        session.markEnded("not confirmed by the cluster in time");
  }

  /** Ends the calls that only their timeout keeps pending in an outage, including `close`. */
  timeOut(): void {
    if (this.closing.aborted) this.transport.close(this.closing.reason);
    for (const [scope, isWaiting] of [...this.#calls]) {
      if (isWaiting()) continue;
      this.#calls.delete(scope);
      scope.abort(this.transport.unavailable());
    }
  }

  /** Closes the context without waiting for the node. */
  async discard(): Promise<void> {
    this.lifecycle.discard();
    await this.close();
  }
}
