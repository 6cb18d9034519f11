import { ignore } from "./abort.js";
import { FINDS_WAITING_BLOCKS } from "./callers.js";
import type { Context } from "./context.js";
import { BaseHold } from "./hold.js";
import { SessionLock } from "./lock.js";
import type { LockOptions, LockParams } from "./lock-options.js";
import type { OpenLock } from "./open-locks.js";

/**
 * The holds that enclose a request: its explicit ancestors, and the blocks that await it. Finding
 * the blocks costs a stack trace, so it is done only if one of them could affect the request.
 */
export class Nesting implements Disposable {
  /** The parent and its ancestors, innermost first. */
  readonly ancestors: BaseHold[];
  /** The enclosing blocks that have a deadline. */
  readonly enclosing: SessionLock[] = [];
  /** Called when a deadline passes. */
  onDeadline: (reason: unknown) => void = ignore;
  readonly #context: Context;
  readonly #names: readonly string[];
  readonly #claim: LockParams;
  /** Only the locks up to this ID were open at the time of the call, and can enclose it. */
  readonly #lastId: number;
  readonly #listeners: Disposable[] = [];

  constructor(context: Context, names: readonly string[], claim: LockParams, { parent }: LockOptions) {
    this.#context = context;
    this.#names = names;
    this.#claim = claim;
    this.#lastId = context.lifecycle.locks.lastId;
    this.ancestors = parent instanceof BaseHold ? parent.activeAncestry() : [];
  }

  /** Whether a block may await the request while it holds one of the names. */
  get mayBeHeld(): boolean {
    const { locks } = this.#context.lifecycle;
    return FINDS_WAITING_BLOCKS && locks.hasUpTo(this.#lastId) && locks.hasBlock(this.#names);
  }

  /** Whether `inspect` can have an effect on a request that is not granted. */
  get needsInspection(): boolean {
    return this.ancestors.length > 0 || this.#mayInherit || this.mayBeHeld;
  }

  get #mayInherit(): boolean {
    return this.#context.deadlines.exist && this.#context.lifecycle.locks.hasUpTo(this.#lastId);
  }

  /** Treats the blocks that await the result as ancestors, so that the request can re-enter them. */
  async adoptCallers(): Promise<void> {
    this.ancestors.push(...holdsOf(await this.#context.lifecycle.locks.callers()));
  }

  /**
   * Inherits the deadlines of the enclosing blocks, and returns an enclosing hold that prevents the
   * grant. The caller must be the function that the application awaits, resumed from an `await`.
   */
  inspect(state: "pending" | "blocked" | "granted"): BaseHold | undefined {
    // A try cannot wait for its callers, so it reports their holds like any others.
    const mayWait = FINDS_WAITING_BLOCKS && this.#claim.wait > 0;
    const needsTrace = this.#mayInherit || (state !== "granted" && mayWait && this.mayBeHeld);
    if (!needsTrace && this.ancestors.length === 0) return undefined;
    const blocks = needsTrace ? holdsOf(this.#context.lifecycle.locks.surrounding()) : [];
    for (const hold of [...this.ancestors, ...blocks]) this.#inherit(hold);
    if (state === "granted") return undefined;
    const holds = new Set([...this.ancestors, ...(mayWait ? blocks : [])]);
    // A lock among the ancestors is re-entered or rejected before the request is sent.
    if (this.#claim.mode !== "slot")
      for (const hold of this.ancestors) if (hold instanceof SessionLock) holds.delete(hold);
    return this.#findObstacle(holds, state === "blocked");
  }

  #inherit(hold: BaseHold): void {
    if (!(hold instanceof SessionLock && hold.blockDeadline) || this.enclosing.includes(hold)) return;
    const deadline = hold.blockDeadline;
    this.enclosing.push(hold);
    this.#listeners.push(deadline.listen(() => this.onDeadline(deadline.reason)));
  }

  /** `isBlocked` means that the cluster has queued or refused the request. */
  #findObstacle(holds: ReadonlySet<BaseHold>, isBlocked: boolean): BaseHold | undefined {
    const { mode, slots, count } = this.#claim;
    for (const name of this.#names) {
      // The next holder of a slot must respect its own size of the semaphore, and that of each holder.
      let [size, used] = [slots, count || 1];
      for (const hold of holds) {
        const held = hold.claimIn(this.#context);
        if (!held || !hold.names.includes(name) || !hold.held || (held.mode === "slot") !== (mode === "slot")) continue;
        if (mode === "exclusive" || held.mode === "exclusive") return hold;
        size = Math.min(size, held.slots);
        used += held.count || 1;
        // A second reader is blocked by a writer, which waits for the first.
        if (isBlocked && (mode === "shared" || used > size)) return hold;
      }
    }
    return undefined;
  }

  [Symbol.dispose](): void {
    for (const listener of this.#listeners) listener[Symbol.dispose]();
  }
}

function holdsOf(locks: readonly OpenLock[]): BaseHold[] {
  return locks.filter((lock) => lock instanceof SessionLock);
}
