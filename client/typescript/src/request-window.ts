import { deferred, onAbort, type Signal } from "./abort.js";

/**
 * Half of the protocol's request window. The other half is reserved for canceling outstanding
 * commands.
 */
export const WINDOW = 512;
/** The maximum number of finished waits that one command reports to the cluster. */
const MAX_SEEN = 64;

/** Assigns sequence numbers and tracks which command results the cluster may discard. */
export class RequestWindow {
  /** All commands up to this sequence number have completed. */
  acked = 0;
  #last = 0;
  readonly #completed = new Set<number>();
  readonly #seen: number[] = [];
  readonly #waiters = new Set<(seq: number) => void>();

  get #isFull(): boolean {
    return this.#last >= this.acked + WINDOW;
  }

  /** Is like `next`, but returns undefined instead of waiting. */
  tryNext(signal: Signal): number | undefined {
    signal.throwIfAborted();
    return this.#isFull ? undefined : ++this.#last;
  }

  /**
   * Returns the next sequence number, waiting until the window has capacity. The caller must
   * eventually acknowledge the number.
   */
  async next(signal: Signal): Promise<number> {
    const seq = this.tryNext(signal);
    if (seq) return seq;
    const result = deferred<number>();
    this.#waiters.add(result.resolve);
    using _ = onAbort(signal, () => {
      this.#waiters.delete(result.resolve);
      result.reject(signal.reason);
    });
    return await result.promise;
  }

  /**
   * Returns the sequence number for a Cancel. It does not wait if the target is outstanding,
   * because the target may be blocking the window.
   */
  async nextForCancel(target: number, signal: Signal): Promise<number> {
    return target <= this.acked || this.#completed.has(target) ? await this.next(signal) : ++this.#last;
  }

  acknowledge(seq: number): void {
    if (seq === this.acked + 1) this.acked++;
    else if (seq > this.acked) this.#completed.add(seq);
    while (this.#completed.delete(this.acked + 1)) this.acked++;
    for (const wake of this.#waiters) {
      if (this.#isFull) break;
      this.#waiters.delete(wake);
      wake(++this.#last);
    }
  }

  /** Records finished waits, which a later command reports to the cluster. */
  addSeen(...waits: number[]): void {
    this.#seen.push(...waits);
  }

  takeSeen(): number[] {
    return this.#seen.splice(0, MAX_SEEN);
  }
}
