import { type Link, List } from "./list.js";

interface Entry<T> {
  value: T;
  since: number;
  inStack: Link<Place<T>> | undefined;
  inNames: { name: string; list: List<Place<T>>; link: Link<Place<T>> }[];
}

/** Identifies a request in a backlog. */
export type Place<T> = Link<Entry<T>>;

/**
 * A queue that is FIFO until a caller gives up, and then prefers the newest request, as "Overload"
 * in client/README.md describes.
 *
 * Requests that share a lock keep their order. A request that has waited twice as long as any
 * caller that gave up goes first, so that a call without a deadline does not starve.
 */
export class Backlog<T> {
  readonly #all = new List<Entry<T>>();
  /** The requests that may overtake others. */
  readonly #stack = new List<Place<T>>();
  readonly #byName = new Map<string, List<Place<T>>>();
  /** The longest wait of a caller that gave up. */
  #giveUpTime = 0;

  get isEmpty(): boolean {
    return !this.#all.first;
  }

  push(value: T, names: readonly string[], now: number): Place<T> {
    const place = this.#all.push({ value, since: now, inStack: undefined, inNames: [] });
    for (const name of new Set(names)) {
      const list = this.#byName.get(name) ?? new List();
      this.#byName.set(name, list);
      place.value.inNames.push({ name, list, link: list.push(place) });
    }
    this.#stackIfFirst(place);
    return place;
  }

  /** Records that a caller stopped waiting before its request had a reply. */
  recordGiveUp(waited: number): void {
    if (!this.isEmpty) this.#giveUpTime = Math.max(this.#giveUpTime, waited);
  }

  /** Removes and returns the request to send next. */
  pop(now: number): T | undefined {
    const oldest = this.#all.first;
    if (!oldest) return undefined;
    const top = this.#stack.last?.value;
    const place = top && now - oldest.value.since < 2 * this.#giveUpTime ? top : oldest;
    this.remove(place);
    for (const { list } of place.value.inNames) if (list.first) this.#stackIfFirst(list.first.value);
    return place.value.value;
  }

  /** Removes a request, which must be in the backlog. */
  remove(place: Place<T>): void {
    const { inStack, inNames } = place.value;
    this.#all.remove(place);
    if (inStack) this.#stack.remove(inStack);
    for (const { name, list, link } of inNames) {
      list.remove(link);
      if (!list.first) this.#byName.delete(name);
    }
    if (this.isEmpty) this.#giveUpTime = 0;
  }

  #stackIfFirst(place: Place<T>): void {
    const entry = place.value;
    if (entry.inNames.every(({ link }) => !link.previous)) entry.inStack ??= this.#stack.push(place);
  }
}
