import type { Preference } from "./preference.js";
import { startTimer, stopTimer } from "./real-time.js";

/**
 * The maximum delay before a client moves, in milliseconds. The actual delay is at least half of
 * it. This spreads out the clients of a node, and avoids moves while leadership is unstable.
 */
const MAX_MOVE_DELAY = 20_000;
/** Limits the backoff to about ten minutes. */
const MAX_DOUBLINGS = 5;

/** Decides when a connected client tries to move to a better node. */
export class MoveSchedule {
  readonly #prefer: Preference;
  readonly #move: () => Promise<boolean>;
  #timer: NodeJS.Timeout | undefined;
  #doublings = 0;
  #node = 0;
  #leader = 0;
  #stopped = false;

  /** `move` reports whether the client has moved. It never rejects. */
  constructor(prefer: Preference, move: () => Promise<boolean>) {
    this.#prefer = prefer;
    this.#move = move;
  }

  /**
   * Records a new connection or member list. A client that prefers the leader starts again with the
   * shortest delay if it has another node or another leader.
   */
  update(node: number, leader: number): void {
    const changed = this.#prefer === "leader" && (node !== this.#node || leader !== this.#leader);
    this.#node = node;
    this.#leader = leader;
    if (changed) this.#doublings = 0;
    if (changed || !this.#timer) this.#schedule();
  }

  stop(): void {
    this.#stopped = true;
    stopTimer(this.#timer);
  }

  #schedule(): void {
    stopTimer(this.#timer);
    if (this.#stopped) return;
    const delay = (MAX_MOVE_DELAY / 2) * (1 + Math.random()) * 2 ** Math.min(this.#doublings, MAX_DOUBLINGS);
    this.#timer = startTimer(() => void this.#attempt(), delay).unref();
  }

  async #attempt(): Promise<void> {
    const moved = await this.#move();
    // No message reports that a learner has recovered, so the client keeps polling. It backs off
    // only from a learner that accepts connections and then fails.
    this.#doublings = this.#prefer === "learners" && !moved ? 0 : this.#doublings + 1;
    this.#schedule();
  }
}
