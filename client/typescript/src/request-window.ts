/**
 * Half of the protocol's request window. The other half is reserved for canceling outstanding
 * commands.
 */
export const WINDOW = 512;
/** The maximum number of finished waits that one command reports to the cluster. */
const MAX_SEEN = 64;

export const NO_WAITS: readonly number[] = [];

/** Assigns sequence numbers and tracks which command results the cluster may discard. */
export class RequestWindow {
  /** All commands up to this sequence number have completed. */
  acked = 0;
  #last = 0;
  readonly #completed = new Set<number>();
  readonly #seen: number[] = [];

  get isFull(): boolean {
    return this.#last >= this.acked + WINDOW;
  }

  next(): number {
    return ++this.#last;
  }

  isOutstanding(seq: number): boolean {
    return seq > this.acked && !this.#completed.has(seq);
  }

  acknowledge(seq: number): void {
    if (seq === this.acked + 1) this.acked++;
    else if (seq > this.acked) this.#completed.add(seq);
    while (this.#completed.delete(this.acked + 1)) this.acked++;
  }

  /** Records a finished wait, which a later command reports to the cluster. */
  addSeen(wait: number): void {
    this.#seen.push(wait);
  }

  takeSeen(): readonly number[] {
    return this.#seen.length > 0 ? this.#seen.splice(0, MAX_SEEN) : NO_WAITS;
  }
}
