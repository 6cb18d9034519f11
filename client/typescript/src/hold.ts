import { ignore, Scope } from "./abort.js";
import type { CallOptions, Context } from "./context.js";
import { hasCode, LockdError } from "./errors.js";
import type { Ending, Grant } from "./views.js";

export type Names = readonly [string, ...string[]];

/** What locks and leases have in common. */
export interface Hold extends AsyncDisposable {
  /** The first of the names. */
  readonly name: string;
  readonly names: readonly string[];
  /** The fencing token. Send it with every write. */
  readonly token: number;
  /**
   * The lowest token that can still hold the lock; with several names, the highest floor. A
   * resource rejects tokens below the highest floor that it has received.
   */
  readonly floor: number;
  /** How the hold before this one ended. */
  readonly previous: { readonly how: Ending; readonly token: number };
  /** How many requests waited behind this one when it was granted. */
  readonly behind: number;
  /** With `slots`: the number of the slot, from 0. */
  readonly slot: number | undefined;
  /** Aborts when the hold is lost or released. `aborted` and `throwIfAborted` read the clock, so they also work in synchronous code. */
  readonly signal: AbortSignal;
  /** Whether it is held at this moment, by the clock. */
  readonly held: boolean;
  /** For how many milliseconds it stays held if nothing more comes from the cluster. */
  readonly remaining: number;
  /** Ends the hold, and may be called again. It rejects if the hold was lost before. If the call aborts, the release still goes on. */
  release(options?: CallOptions): Promise<void>;
}

/** Timers do not count a suspend, so a hold with a deadline of its own polls the clock. This is the smallest margin. */
const POLL_INTERVAL = 100;

export abstract class BaseHold implements Hold {
  readonly name: string;
  readonly names: Names;
  readonly token: number;
  readonly floor: number;
  readonly previous: Grant["previous"];
  readonly behind: number;
  readonly slot: number | undefined;
  readonly #context: Context;
  readonly #controller = new Scope();
  #ancestors: readonly BaseHold[] = [];
  #endReason: LockdError | undefined;
  #released: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(context: Context, names: Names, grant: Grant) {
    this.#context = context;
    this.name = names[0];
    this.names = names;
    this.token = grant.token;
    this.floor = grant.floor;
    this.previous = grant.previous;
    this.behind = grant.behind;
    this.slot = grant.slot;
    checkBeforeReads(this.#controller.signal, () => this.check());
  }

  /** Ends the hold if its time is up. */
  protected abstract check(): void;
  protected abstract get validUntil(): number;
  protected abstract sendRelease(): Promise<void>;

  // A getter, so that logging a hold does not print the configuration with its credential.
  protected get context(): Context {
    return this.#context;
  }

  /** Returns this hold and the holds that enclose it, innermost first, without the ended ones. */
  lineage(): BaseHold[] {
    return [this, ...this.#ancestors].filter((hold) => hold.held);
  }

  setAncestors(ancestors: readonly BaseHold[]): void {
    this.#ancestors = ancestors;
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  get held(): boolean {
    this.check();
    return !this.#endReason;
  }

  get remaining(): number {
    return this.held ? Math.max(this.validUntil - this.#context.clock.now(), 0) : 0;
  }

  async release({ signal }: CallOptions = {}): Promise<void> {
    if (this.held) this.end(new LockdError("released", `${this.name} was released`));
    this.#released ??= this.sendRelease();
    const lost = hasCode(this.#endReason, "lost", "broken");
    try {
      await this.#context.finish(this.#released, signal);
    } catch (error) {
      if (!lost) throw error;
    }
    if (lost) throw this.#endReason;
  }

  /** Releases without throwing: an error here would hide the one that ends the block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.release().catch(ignore);
  }

  /** Asks the holder to stop. The hold lasts until it is released. */
  interrupt(reason: unknown): void {
    this.#controller.abort(reason);
  }

  protected throwIfEnded(): void {
    if (!this.held) throw this.#endReason;
  }

  /** Ends the hold for its holder. The first reason counts. */
  end(reason: LockdError): void {
    if (this.#endReason) return;
    this.#endReason = reason;
    clearTimeout(this.#timer);
    this.onEnd?.(reason);
    this.#controller.abort(reason);
  }

  protected onEnd?(reason: LockdError): void;

  /** Makes sure that the signal aborts on time even if nobody reads it. */
  protected watchDeadline(): void {
    clearTimeout(this.#timer);
    if (this.held) this.#timer = setTimeout(() => this.watchDeadline(), Math.min(this.remaining, POLL_INTERVAL)).unref();
  }
}

/** After a blocked event loop or a suspend, the application can run before any timer does. So the signal checks when it is read. */
function checkBeforeReads(signal: AbortSignal, check: () => void): void {
  const checked = (property: string): unknown => {
    check();
    return Reflect.get(AbortSignal.prototype, property, signal);
  };
  Object.defineProperties(signal, {
    aborted: { get: () => checked("aborted") },
    reason: { get: () => checked("reason") },
    throwIfAborted: {
      value: () => {
        if (signal.aborted) throw signal.reason;
      },
    },
  });
}
