import { abortable, deferred, ignore, Scope, sleep } from "./abort.js";
import { LockdError } from "./errors.js";
import { onExit } from "./exit.js";
import { finalReleases } from "./final-releases.js";
import { isInUse, type OpenLock, OpenLocks } from "./open-locks.js";
import type { Session } from "./session.js";
import type { Transport } from "./transport.js";
import { warn } from "./warnings.js";

/** How long a closing client waits for work that it has signaled, in milliseconds. */
const WORK_TIMEOUT = 1000;
/** How long a shutdown waits for handles before a warning, in milliseconds. */
const SLOW_SHUTDOWN = 2000;
const MAX_NAMES_IN_WARNING = 3;

/** Ends a client in one of three ways: by a shutdown, by a close, or when the process exits. */
export class Lifecycle {
  readonly locks: OpenLocks = new OpenLocks();
  /** Aborts when a shutdown starts. */
  readonly draining: Scope = new Scope();
  readonly #closing: Scope;
  readonly #transport: Transport;
  readonly #timeout: number;
  /** The locks whose blocks have called `close` or `shutdown`, which must not wait for them. */
  readonly #callers = new Set<OpenLock>();
  #session: Session | undefined;
  #onExit: Disposable | undefined;
  /** Whether the session stays open for handles as well as for blocks. */
  #keepsHandles = false;
  /** Whether all work had finished when the client started closing. */
  #isDrained = false;
  /** Resolves when the work that was running at that time has finished. */
  #work: Promise<void> | undefined;
  #isDiscarded = false;
  #hasWarnedOfWait = false;
  #disconnected: Promise<void> | undefined;
  /** The number of unfinished promises that were passed to `background`. */
  #background = 0;
  #onIdle: (() => void) | undefined;

  /** `timeout` limits each wait for the cluster after `closing` has aborted. */
  constructor(closing: Scope, transport: Transport, timeout: number) {
    this.#closing = closing;
    this.#transport = transport;
    this.#timeout = timeout;
    // This is the first listener, so the holders are signaled before thousands of calls fail.
    closing.listen(() => this.#session?.close(closing.reason, this.#work));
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
    if (this.draining.aborted || this.#closing.aborted) await sleep(1, undefined);
    throw reason;
  }

  /** Waits for the open locks until the deadline, closes, and reports whether all work finished. */
  async shutdown(deadline: Scope): Promise<boolean> {
    this.draining.abort(new LockdError("closed", "the client is closed to new requests by a shutdown"));
    await this.#findCallers();
    using wait = new Scope(deadline, this.#closing);
    wait.after(SLOW_SHUTDOWN, () => this.#warnOfWait());
    const finished = this.locks.untilNone((lock) => !this.#callers.has(lock));
    await abortable(finished, wait).catch(ignore);
    this.#startClosing(true);
    const closed = this.#finishClosing();
    await abortable(closed, deadline).catch(() => sleep(WORK_TIMEOUT, undefined, closed));
    await this.#closeAtDeath();
    return this.#isDrained;
  }

  /** Closes the client. Every call waits for the release, unless work is still running. */
  async close(): Promise<void> {
    this.#startClosing(false);
    await this.#findCallers();
    await this.#finishClosing();
    await this.#closeAtDeath();
  }

  /** Closes the client at once and without a warning, because its cluster no longer exists. */
  discard(): void {
    this.#isDiscarded = true;
    this.#startClosing(false);
    this.#closeTransport();
  }

  readonly #keepsSession = (lock: OpenLock): boolean => (this.#keepsHandles ? isInUse(lock) : lock.isInBlock);

  async #findCallers(): Promise<void> {
    for (const lock of await this.locks.callers()) this.#callers.add(lock);
  }

  /** Signals all holds, and ends the session when their work has finished. */
  #startClosing(keepsHandles: boolean): void {
    if (this.#disconnected) return;
    this.#keepsHandles = keepsHandles;
    this.#isDrained = !this.locks.some((lock) => isInUse(lock) && !this.#callers.has(lock));
    if (this.locks.some(this.#keepsSession)) this.#work = this.locks.untilNone(this.#keepsSession);
    this.#disconnected = this.#disconnect();
    this.#closing.abort(new LockdError("closed", "the client is closed"));
    // If the work never finishes, the process can still exit.
    this.#transport.linger(this.#timeout);
  }

  /** Gives the signaled work time to stop, and then waits for the release if it has stopped. */
  async #finishClosing(): Promise<void> {
    const stopped = this.locks.untilNone((lock) => this.#keepsSession(lock) && !this.#callers.has(lock));
    await sleep(WORK_TIMEOUT, undefined, stopped);
    if (!this.locks.some(this.#keepsSession)) await this.#disconnected;
  }

  /** Covers work that outlasts the client, because a process that is killed runs no exit listener. */
  async #closeAtDeath(): Promise<void> {
    if (!this.locks.some(this.#keepsSession)) return;
    this.#closeOnDisconnect(false);
    await this.#transport.flushed();
  }

  /** Runs while the process exits, so nothing that is asynchronous has an effect. */
  #exit(failed: boolean): void {
    this.#session?.commands.cancelWaits();
    this.#startClosing(true);
    this.#closeOnDisconnect(failed);
    this.#transport.flushAtExit();
  }

  #closeOnDisconnect(failed: boolean): void {
    const session = this.#session;
    if (session?.isClosing)
      this.#transport.closeOnDisconnect([session.ref, ...finalReleases(this.locks.values(), failed)]);
  }

  async #disconnect(): Promise<void> {
    await this.#work;
    if (!this.#isDiscarded) this.#warnOfHandles();
    await sleep(this.#timeout, undefined, this.#finishBackground());
    this.#closeTransport();
  }

  #warnOfWait(): void {
    const handles = this.locks.values().filter((lock) => !lock.isInBlock && !lock.isReleased);
    if (handles.length === 0 || this.#hasWarnedOfWait) return;
    this.#hasWarnedOfWait = true;
    warn("LOCKD_SHUTDOWN_WAITING", `shutdown is waiting for locks that are not released: ${listNames(handles)}`);
  }

  #warnOfHandles(): void {
    const held = this.locks.values().filter((lock) => !lock.isReleased);
    if (held.length === 0) return;
    warn(
      "LOCKD_STILL_HELD",
      `close releases locks that are still held: ${listNames(held)} (use shutdown to let their work finish)`,
    );
  }

  async #finishBackground(): Promise<void> {
    while (this.#background > 0) {
      const idle = deferred();
      this.#onIdle = idle.resolve;
      await idle.promise;
    }
  }

  #closeTransport(): void {
    this.#onExit?.[Symbol.dispose]();
    this.#transport.close(this.#closing.reason);
  }
}

function listNames(locks: readonly OpenLock[]): string {
  const names = locks.slice(0, MAX_NAMES_IN_WARNING).map((lock) => lock.name);
  const rest = locks.length - names.length;
  return names.join(", ") + (rest > 0 ? ` and ${rest} more` : "");
}
