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

  /** Records finished waits, which a later command reports to the cluster. */
  addSeen(...waits: number[]): void {
    this.#seen.push(...waits);
  }

  takeSeen(): number[] {
    return this.#seen.splice(0, MAX_SEEN);
  }
}
