import { deferred, onAbort } from "./abort.js";

/** Half of the protocol's window. The other half is for one Cancel of each unanswered command. */
const WINDOW = 512;
const MAX_SEEN = 64;

/** Numbers the commands of a session, and tracks which outcomes the cluster may forget. */
export class Sequence {
  /** The client knows the outcome of every command up to this one. */
  acked = 0;
  #last = 0;
  readonly #knownAbove = new Set<number>();
  readonly #seen: number[] = [];
  readonly #waiters = new Set<(seq: number) => void>();

  /** Returns the next number as soon as the window has room. The caller must acknowledge it in the end. */
  async next(signal: AbortSignal): Promise<number> {
    signal.throwIfAborted();
    if (this.#last < this.acked + WINDOW) return ++this.#last;
    const turn = deferred<number>();
    this.#waiters.add(turn.resolve);
    using _ = onAbort(signal, () => {
      this.#waiters.delete(turn.resolve);
      turn.reject(signal.reason);
    });
    return await turn.promise;
  }

  /** Returns the number for a Cancel. One of an unanswered command must not wait: its target may be what blocks the window. */
  async nextForCancel(target: number, signal: AbortSignal): Promise<number> {
    return target <= this.acked || this.#knownAbove.has(target) ? await this.next(signal) : ++this.#last;
  }

  acknowledge(seq: number): void {
    if (seq > this.acked) this.#knownAbove.add(seq);
    while (this.#knownAbove.delete(this.acked + 1)) this.acked++;
    for (const wake of this.#waiters) {
      if (this.#last >= this.acked + WINDOW) break;
      this.#waiters.delete(wake);
      wake(++this.#last);
    }
  }

  /** Notes waits whose end the client knows. A later command reports them. */
  addSeen(...waits: number[]): void {
    this.#seen.push(...waits);
  }

  takeSeen(): number[] {
    return this.#seen.splice(0, MAX_SEEN);
  }
}
