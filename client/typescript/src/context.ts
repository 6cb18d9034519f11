import { hostname } from "node:os";
import { abortable, onAnyAbort, Scope, type Signal } from "./abort.js";
import { BackgroundReleases } from "./background-releases.js";
import { Clock } from "./clock.js";
import type { Config } from "./config.js";
import { inheritedDeadlines } from "./deadlines.js";
import { Dialer } from "./dialer.js";
import { abortError, deadlineError, type LockdError } from "./errors.js";
import { LeaseRegistry } from "./lease-registry.js";
import { Lifecycle } from "./lifecycle.js";
import { encode, type Value } from "./msgpack.js";
import { OVERLOAD_MESSAGE } from "./pacer.js";
import { Session } from "./session.js";
import { Telemetry } from "./telemetry.js";
import { type Response, Transport } from "./transport.js";

export interface CallOptions {
  /** Aborts the call, which then rejects with the reason of the signal. See `LockdError`. */
  signal?: AbortSignal | undefined;
}

export type Attempt<T> = (session: Session, signal: Signal) => Promise<T>;

/** Determines how long a call waits for the cluster. */
export interface CallTimeout {
  /** The time in milliseconds. */
  duration: number;
  /** Reports whether the call's wait is added to that time. */
  mayWait(): boolean;
}

/** The state that a client shares with its locks, leases and watches. */
export class Context {
  readonly config: Config;
  readonly clock: Clock = new Clock();
  readonly telemetry: Telemetry = new Telemetry();
  readonly leases: LeaseRegistry = new LeaseRegistry();
  readonly releases: BackgroundReleases = new BackgroundReleases(this.clock);
  readonly dialer: Dialer;
  readonly transport: Transport;
  readonly lifecycle: Lifecycle;
  readonly defaultTimeout: CallTimeout;
  /** The number of acquisitions whose callers are waiting. */
  pendingAcquisitions = 0;
  readonly #closing = new Scope();
  readonly #hostname = hostname();
  #session: Session | undefined;
  #opening: Promise<void> | undefined;
  readonly #awaitingSession = new Map<number, PromiseWithResolvers<void>>();
  #lastPosition = 0;
  #lastOwner = 0;

  constructor(config: Config) {
    this.config = config;
    this.dialer = new Dialer(config, this.closing);
    this.transport = new Transport(this.dialer, this.clock, config);
    this.lifecycle = new Lifecycle(this.closing, this.transport, config);
    this.defaultTimeout = {
      get duration() {
        return config.timeout;
      },
      mayWait: () => this.dialer.everConnected,
    };
  }

  /** Aborts when the client starts closing. */
  get closing(): Scope {
    return this.#closing;
  }

  /** Returns the current session, opening one if necessary. Calls resume in the order of `position`. */
  async session(signal: Signal, position: number = ++this.#lastPosition): Promise<Session> {
    while (!this.#session?.check()) {
      signal.throwIfAborted();
      this.#opening ??= this.#open();
      const opened = Promise.withResolvers<void>();
      this.#awaitingSession.set(position, opened);
      try {
        await abortable(opened.promise, signal);
      } finally {
        this.#awaitingSession.delete(position);
      }
    }
    return this.#session;
  }

  /** Runs an attempt in the current session, and again in a new one if the session is lost. */
  async withSession<T>(attempt: Attempt<T>, signal: Signal): Promise<T> {
    const position = ++this.#lastPosition;
    for (;;) {
      const session = this.#session?.check() ? this.#session : await this.session(signal, position);
      try {
        return await attempt(session, signal);
      } catch (error) {
        if (signal.aborted || error !== session.signal.reason) throw error;
      }
    }
  }

  async #open(): Promise<void> {
    try {
      // Wait for the old session to close, or its locks would block the new session.
      await this.#session?.closed;
      this.#session = await Session.open(this);
      this.lifecycle.setSession(this.#session);
      for (const [, call] of [...this.#awaitingSession].sort(([a], [b]) => a - b)) call.resolve();
    } catch (error) {
      for (const call of this.#awaitingSession.values()) call.reject(error);
    } finally {
      this.#opening = undefined;
    }
  }

  newOwner(): number {
    return ++this.#lastOwner;
  }

  metadata(trace?: Buffer, isCandidate = false): Buffer {
    return encode([this.config.identity, this.#hostname, process.pid, trace ?? null, this.config.program, isCandidate]);
  }

  /**
   * Returns a scope that aborts when the signal aborts, the client closes or the timeout expires.
   * By default, `wait` is added to the timeout if the client has ever connected to a node.
   */
  scope(
    signal: Signal | undefined,
    wait = 0,
    toError: (reason: unknown) => unknown = abortError,
    timeout?: CallTimeout,
  ): Scope {
    return this.limit(new Scope(signal, this.closing, toError), wait, timeout);
  }

  /** Makes the scope abort when the timeout of a call expires. */
  limit(scope: Scope, wait = 0, timeout: CallTimeout = this.defaultTimeout): Scope {
    const timeOut = () => scope.abort(this.unavailable());
    scope.after(timeout.duration, () => scope.after(timeout.mayWait() ? wait : 0, timeOut));
    return scope;
  }

  /** Returns the error of a call that has received no response in time. */
  unavailable(): LockdError {
    return this.transport.unavailable(this.#session?.commands.pacer.isSaturated ? OVERLOAD_MESSAGE : "");
  }

  /** Runs a call in a new `scope`, which also aborts at the deadline of a calling block. A closed client refuses it. */
  async call<T>(signal: Signal | undefined, run: (scope: Scope) => Promise<T>): Promise<T> {
    using scope = this.scope(signal);
    if (this.closing.aborted) await this.lifecycle.refuse(scope.reason);
    using _ = onAnyAbort(inheritedDeadlines(), (reason) =>
      scope.abort(deadlineError(reason, this.unavailable().message)),
    );
    return await run(scope);
  }

  /**
   * Sends a request that does not require a session. It follows the pending background releases,
   * unless `atOnce` is set because a delay could lose a lease.
   */
  request(type: number, fields: Value[], signal?: Signal, options?: { atOnce: boolean }): Promise<Response> {
    return this.call(signal, (scope) => {
      const request = { type, trace: this.telemetry.currentTrace(), fields: () => fields };
      const send = () => this.transport.request(request, scope);
      return options?.atOnce ? send() : this.releases.after(scope, send);
    });
  }

  /** See `Lifecycle.background`. */
  background<T>(work: Promise<T>): Promise<T> {
    return this.lifecycle.background(work);
  }

  /**
   * Waits for work that cannot be canceled. If the call aborts, the work continues in the
   * background.
   */
  finish<T>(work: Promise<T>, signal: Signal | undefined): Promise<T> {
    void this.background(work);
    return this.call(signal, (scope) => abortable(work, scope));
  }

  /** Is like `finish` for a command that must follow the pending background releases. */
  finishInOrder<T>(send: () => Promise<T>, signal: Signal | undefined): Promise<T> {
    return this.call(signal, (scope) => this.releases.after(scope, () => abortable(this.background(send()), scope)));
  }

  close(): Promise<void> {
    return this.lifecycle.close();
  }
}
