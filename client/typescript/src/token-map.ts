import { IdMap } from "./id-map.js";

/** Groups values by fencing token, so that an event for one hold does not visit the others. */
export class TokenMap<T> {
  readonly #groups = new IdMap<T[]>();

  /** The number of tokens that have a value. */
  get size(): number {
    return this.#groups.size;
  }

  has(token: number): boolean {
    return this.#groups.get(token) !== undefined;
  }

  /** Returns a copy of the values with the token, oldest first. */
  get(token: number): T[] {
    return this.#groups.get(token)?.slice() ?? [];
  }

  add(token: number, value: T): void {
    const group = this.#groups.get(token);
    if (group) group.push(value);
    else this.#groups.add(token, [value]);
  }

  /** Removes a value, if it is present. */
  delete(token: number, value: T): void {
    const group = this.#groups.get(token);
    const index = group?.indexOf(value) ?? -1;
    if (!group || index < 0) return;
    if (group.length > 1) group.splice(index, 1);
    else this.#groups.take(token);
  }

  /** Returns all values in the order of their tokens. */
  values(): T[] {
    return this.#groups.values().flat();
  }
}
