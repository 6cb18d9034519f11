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
export class Nesting {
  /** The parent and its ancestors, innermost first. */
  readonly ancestors: BaseHold[];
  readonly #context: Context;
  readonly #names: readonly string[];
  readonly #claim: LockParams;
  /** Only the locks up to this ID were open at the time of the call, and can enclose it. */
  readonly #lastId: number;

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
    return this.ancestors.length > 0 || this.mayBeHeld;
  }

  /** Treats the blocks that await the result as ancestors, so that the request can re-enter them. */
  async adoptCallers(): Promise<void> {
    this.ancestors.push(...holdsOf(await this.#context.lifecycle.locks.callers()));
  }

  /**
   * Returns an enclosing hold that prevents the grant. `isBlocked` means that the cluster has queued
   * or refused the request. The caller must be the function that the application awaits, resumed
   * from an `await`.
   */
  inspect(isBlocked: boolean): BaseHold | undefined {
    // A try cannot wait for its callers, so it reports their holds like any others.
    const needsTrace = this.#claim.wait > 0 && this.mayBeHeld;
    const blocks = needsTrace ? holdsOf(this.#context.lifecycle.locks.surrounding()) : [];
    const holds = new Set([...this.ancestors, ...blocks]);
    // A lock among the ancestors is re-entered or rejected before the request is sent.
    if (this.#claim.mode !== "slot")
      for (const hold of this.ancestors) if (hold instanceof SessionLock) holds.delete(hold);
    return this.#findObstacle(holds, isBlocked);
  }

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
}

function holdsOf(locks: readonly OpenLock[]): BaseHold[] {
  return locks.filter((lock) => lock instanceof SessionLock);
}
