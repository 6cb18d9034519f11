/**
 * A map from increasing integers to short-lived values, such as requests in flight. A Map would
 * double the cost of garbage collection: V8 links each replaced hash table to its successor, so one
 * old table keeps every later value alive until the next full collection.
 */
export class IdMap<T> {
  size = 0;
  readonly #values: Record<number, T> = {};

  get(id: number): T | undefined {
    return this.#values[id];
  }

  /** Adds a value under an ID that is not in use. */
  add(id: number, value: T): void {
    this.#values[id] = value;
    this.size++;
  }

  /** Removes and returns a value. */
  take(id: number): T | undefined {
    const value = this.#values[id];
    if (value === undefined) return undefined;
    delete this.#values[id];
    this.size--;
    return value;
  }

  /** Returns the values in the order of their IDs. */
  values(): T[] {
    return Object.values(this.#values);
  }
}
