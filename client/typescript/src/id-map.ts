/** The number of recent IDs that have a slot. */
const SLOTS = 256;

/**
 * A map from increasing integers to short-lived values, such as requests in flight.
 *
 * A value is in a Map only if it outlives its slot. A Map for all values would double the cost of
 * garbage collection: V8 links each replaced hash table to its successor, so one old table keeps
 * every later value alive until the next full collection.
 */
export class IdMap<T> {
  size = 0;
  readonly #recent: ([id: number, value: T] | undefined)[] = Array.from({ length: SLOTS });
  readonly #older = new Map<number, T>();

  get(id: number): T | undefined {
    const entry = this.#recent[id % SLOTS];
    return entry?.[0] === id ? entry[1] : this.#older.get(id);
  }

  /** Adds a value under an ID that is not in use. */
  add(id: number, value: T): void {
    const displaced = this.#recent[id % SLOTS];
    if (displaced) this.#older.set(...displaced);
    this.#recent[id % SLOTS] = [id, value];
    this.size++;
  }

  /** Removes and returns a value. */
  take(id: number): T | undefined {
    const value = this.get(id);
    if (value === undefined) return undefined;
    if (!this.#older.delete(id)) this.#recent[id % SLOTS] = undefined;
    this.size--;
    return value;
  }

  /** Returns the values in the order of their IDs. */
  values(): T[] {
    const entries = [...this.#older, ...this.#recent.filter((entry) => entry !== undefined)];
    return entries.sort(([a], [b]) => a - b).map(([, value]) => value);
  }
}
