import { abortable, ignore, MAX_TIMER_DELAY, Scope, sleep } from "./abort.js";
import type { Config } from "./config.js";
import { LockdError } from "./errors.js";
import { onExit } from "./exit.js";
import { finalReleases } from "./final-releases.js";
import { isInBlock, isInUse, type OpenLock, OpenLocks } from "./open-locks.js";
import { startTimer, stopTimer } from "./real-time.js";
import type { Session } from "./session.js";
import type { Transport } from "./transport.js";
import { warn } from "./warnings.js";

/** How long a closing client waits for work that it has signaled, in milliseconds. */
const WORK_TIMEOUT = 1000;
/** How long a shutdown waits for handles before a warning, in milliseconds. */
const SLOW_SHUTDOWN = 2000;
const MAX_NAMES_IN_WARNING = 3;

/** The phases of a client, in the only order in which it passes through them. It can skip some. */
const Phase = {
  Open: 0,
  /** Only running work may request locks. */
  Draining: 1,
  /** All holds are signaled, and all new calls are rejected. */
  Stopping: 2,
  /** Locks are still in use. The session ends with their release, the process or the TTL. */
  Parked: 3,
  Closed: 4,
} as const;

/** Ends a client in one of three ways: by a shutdown, by a close, or when the process exits. */
export class Lifecycle {
  readonly locks: OpenLocks = new OpenLocks();
  /** Aborts when a shutdown starts. */
  readonly draining: Scope = new Scope();
  readonly #closing: Scope;
  readonly #transport: Transport;
  readonly #ttl: number;
  /** The limit of each wait for the cluster after `closing` has aborted. */
  readonly #timeout: number;
  /** The locks whose blocks have called `close` or `shutdown`, which must not wait for them. */
  readonly #callers = new Set<OpenLock>();
  readonly #closed = Promise.withResolvers<void>();
  #phase: number = Phase.Open;
  #session: Session | undefined;
  #onExit: Disposable | undefined;
  /** Whether all work had finished when the client started stopping. */
  #isDrained = false;
  #expiry: NodeJS.Timeout | undefined;
  /** The number of unfinished promises that were passed to `background`. */
  #background = 0;
  #onIdle: (() => void) | undefined;

  constructor(closing: Scope, transport: Transport, { timeout, ttl }: Config) {
    this.#closing = closing;
    this.#transport = transport;
    this.#ttl = ttl;
    this.#timeout = Math.min(timeout, ttl); // After one TTL, the cluster releases the locks anyway.
    // This is the first listener, so the holders are signaled before thousands of calls fail.
    closing.listen(() => {
      const work = this.locks.some(isInUse) ? this.locks.untilNone(isInUse) : undefined;
      this.#session?.close(closing.reason, work);
      void this.#disconnect(work);
    });
  }

  /** Sets the session that ends with the client. */
  setSession(session: Session): void {
    this.#session = session;
    if (this.#closing.aborted) session.close(this.#closing.reason);
    else this.#onExit ??= onExit((failed) => this.#exit(failed));
  }

  /** Registers work that `close` waits for, even if the original caller has stopped waiting. */
  background<T>(work: Promise<T>): Promise<T> {
    this.#background++;
    work.then(this.#endBackground, this.#endBackground);
    return work;
  }

  readonly #endBackground = (): void => {
    if (--this.#background === 0) this.#onIdle?.();
  };

  /**
   * Rejects a new call. If the client is ending, timers and I/O run first, because a loop
   * that retries at once would otherwise starve the remaining work.
   */
  async refuse(reason: unknown): Promise<never> {
    if (this.#phase > Phase.Open) await sleep(1, undefined);
    throw reason;
  }

  /** Waits for the open locks until the deadline, closes, and reports whether all work finished. */
  async shutdown(deadline: Scope): Promise<boolean> {
    using wait = new Scope(deadline, this.#closing);
    if (this.#advance(Phase.Draining)) {
      wait.after(SLOW_SHUTDOWN, () => this.#warnOfWait());
      this.draining.abort(new LockdError("closed", "the client is closed to new requests by a shutdown"));
    }
    await this.#findCallers();
    const finished = this.locks.untilNone((lock) => !this.#callers.has(lock));
    await abortable(finished, wait).catch(ignore);
    this.#stop();
    const ended = this.#end(isInUse);
    await abortable(ended, deadline).catch(() => sleep(WORK_TIMEOUT, undefined, ended));
    return this.#isDrained;
  }

  /** Closes the client. It waits for blocks, but not for handles, which may never be released. */
  async close(): Promise<void> {
    this.#stop();
    await this.#findCallers();
    await this.#end(isInBlock);
  }

  /** Closes the client at once, because its cluster no longer exists. */
  discard(): void {
    this.#stop();
    this.#closeTransport();
  }

  /** Enters a phase, and returns false if the client has already reached it. */
  #advance(phase: number): boolean {
    if (this.#phase >= phase) return false;
    this.#phase = phase;
    return true;
  }

  async #findCallers(): Promise<void> {
    for (const lock of await this.locks.callers()) this.#callers.add(lock);
  }

  /** Signals all holds. The session ends when they are no longer in use. */
  #stop(): void {
    if (!this.#advance(Phase.Stopping)) return;
    this.#isDrained = !this.locks.some((lock) => isInUse(lock) && !this.#callers.has(lock));
    this.#closing.abort(new LockdError("closed", "the client is closed"));
    // If the work never finishes, the process can still exit.
    this.#transport.linger(this.#timeout);
  }

  /** Gives the signaled work time to stop, and then waits until the client is parked or closed. */
  async #end(isAwaited: (lock: OpenLock) => boolean): Promise<void> {
    const stopped = this.locks.untilNone((lock) => isAwaited(lock) && !this.#callers.has(lock));
    await sleep(WORK_TIMEOUT, undefined, stopped);
    if (!this.locks.some(isInUse)) return await this.#closed.promise;
    this.#park();
    await (this.locks.some(isAwaited) ? this.#transport.flushed() : this.#transport.idle());
  }

  /** Covers work that outlasts the client, because a process that is killed runs no exit listener. */
  #park(): void {
    if (!this.#advance(Phase.Parked)) return;
    this.#closeOnDisconnect({ failed: false, isExiting: false });
    const names = this.#handleNames();
    const until = "they stay held until they are released, the process exits or the TTL passes";
    if (names) warn("LOCKD_STILL_HELD", `the client is closed, but locks are still held: ${names} (${until})`);
    // The session gets no more keepalives, so the connection has no purpose after its expiry.
    this.#expiry = startTimer(() => this.#closeTransport(), Math.min(2 * this.#ttl, MAX_TIMER_DELAY)).unref();
  }

  /** Runs while the process exits, so nothing that is asynchronous has an effect. */
  #exit(failed: boolean): void {
    this.#session?.commands.cancelWaits();
    this.#stop();
    this.#closeOnDisconnect({ failed, isExiting: true });
    this.#transport.flushAtExit();
  }

  #closeOnDisconnect({ failed, isExiting }: { failed: boolean; isExiting: boolean }): void {
    const session = this.#session;
    if (session?.isClosing)
      this.#transport.closeOnDisconnect([session.ref, ...finalReleases(this.locks.values(), failed)], isExiting);
  }

  async #disconnect(work: Promise<void> | undefined): Promise<void> {
    await work;
    await sleep(this.#timeout, undefined, this.#finishBackground());
    this.#closeTransport();
  }

  #warnOfWait(): void {
    const names = this.#handleNames();
    if (names) warn("LOCKD_SHUTDOWN_WAITING", `shutdown is waiting for locks that are not released: ${names}`);
  }

  #handleNames(): string {
    return listNames(this.locks.values().filter((lock) => !lock.isInBlock && !lock.isReleased));
  }

  async #finishBackground(): Promise<void> {
    while (this.#background > 0) {
      const idle = Promise.withResolvers<void>();
      this.#onIdle = idle.resolve;
      await idle.promise;
    }
  }

  #closeTransport(): void {
    if (!this.#advance(Phase.Closed)) return;
    stopTimer(this.#expiry);
    this.#onExit?.[Symbol.dispose]();
    this.#transport.close(this.#closing.reason);
    this.#closed.resolve();
  }
}

function listNames(locks: readonly OpenLock[]): string {
  const names = locks.slice(0, MAX_NAMES_IN_WARNING).map((lock) => lock.name);
  const rest = locks.length - names.length;
  return names.join(", ") + (rest > 0 ? ` and ${rest} more` : "");
}
