import type { Scope } from "./abort.js";
import { traceable } from "./callers.js";
import { startTimer } from "./real-time.js";

/** How long a block may outlast its deadline before a search for its calls, in milliseconds. */
const SEARCH_DELAY = 25;
/** The time between searches for each open call, in milliseconds. It bounds the cost of the stack traces. */
const DELAY_PER_CALL = 0.5;

/**
 * Applies the deadlines of running blocks to the calls that they await. No event reports an `await`,
 * so the open calls inspect their callers for as long as a block is past its deadline.
 */
export class Deadlines {
  /** The number of running blocks that have a deadline of their own. */
  #count = 0;
  /** The reasons of the deadlines that have passed, by the ID of the block. */
  readonly #passed = new Map<number, unknown>();
  readonly #calls = new Set<() => void>();
  #isSearching = false;

  /** Whether a running block has a deadline. */
  get exist(): boolean {
    return this.#count > 0;
  }

  /** Registers the deadline of a block until the result is disposed. */
  add(id: number, deadline: Scope, isOwn: boolean): Disposable {
    this.#count += Number(isOwn);
    deadline.listen(() => {
      this.#passed.set(id, deadline.reason);
      if (!this.#isSearching) this.#searchAfter(SEARCH_DELAY);
    });
    return {
      [Symbol.dispose]: () => {
        this.#count -= Number(isOwn);
        this.#passed.delete(id);
      },
    };
  }

  /** Calls `inspect` in each search, until the result is disposed. */
  onSearch(inspect: () => void): Disposable {
    this.#calls.add(inspect);
    return { [Symbol.dispose]: () => this.#calls.delete(inspect) };
  }

  /** Waits for a call, and runs `stop` if a block that awaits the result is past its deadline. */
  async limit<T>(call: T | Promise<T>, stop: (reason: unknown) => void): Promise<T> {
    const { promise, findBlocks } = traceable(call);
    const inspect = () =>
      findBlocks((ids) => {
        const id = ids.find((id) => this.#passed.has(id));
        if (id && this.#calls.delete(inspect)) stop(this.#passed.get(id));
      });
    using _ = this.onSearch(inspect);
    return await promise;
  }

  #searchAfter(delay: number): void {
    this.#isSearching = true;
    startTimer(() => {
      this.#isSearching = false;
      if (this.#passed.size === 0) return;
      for (const inspect of this.#calls) inspect();
      this.#searchAfter(SEARCH_DELAY + DELAY_PER_CALL * this.#calls.size);
    }, delay).unref();
  }
}
