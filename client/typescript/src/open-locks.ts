import { callingBlocks, surroundingBlocks } from "./callers.js";
import { IdMap } from "./id-map.js";
import { type Link, List } from "./list.js";
import { afterMicrotasks } from "./real-time.js";
import type { Result } from "./result.js";

/**
 * A lock that the application has received. A block is work whose end the client sees, such as the
 * function of `withLock`. A lock without a block is a handle.
 */
export interface OpenLock {
  readonly id: number;
  readonly name: string;
  readonly names: readonly string[];
  readonly token: number;
  readonly held: boolean;
  readonly hasLockDelay: boolean;
  /** Whether the hold has exceeded `atMost`. */
  readonly isOverLimit: boolean;
  readonly result: Result | undefined;
  readonly isInBlock: boolean;
  /** Whether the application has started the release. */
  readonly isReleased: boolean;
}

type Filter = (lock: OpenLock) => boolean;

export const isInBlock: Filter = (lock) => lock.isInBlock;

/** Reports whether work may be running under the lock. */
export const isInUse: Filter = (lock) => lock.isInBlock || !lock.isReleased;

/** IDs are unique in the process, because a block can call several clients. */
let lastId = 0;

/**
 * The locks of a client, oldest first. A lock stays until its block has ended, and it is lost or
 * its release has finished. A lock that is over its time limit stays until the release.
 */
export class OpenLocks {
  readonly #list = new List<OpenLock>();
  readonly #links = new IdMap<Link<OpenLock>>();
  /** The number of running blocks under each name. */
  readonly #blocks = new Map<string, number>();
  #changed: PromiseWithResolvers<void> | undefined;

  /** Counts the start of a block (1) or its end (-1), so that most requests need no stack trace. */
  countBlock(names: readonly string[], change: 1 | -1): void {
    for (const name of names) {
      const count = (this.#blocks.get(name) ?? 0) + change;
      if (count > 0) this.#blocks.set(name, count);
      else this.#blocks.delete(name);
    }
  }

  /** Reports whether a block runs under one of the names. */
  hasBlock(names: readonly string[]): boolean {
    return names.some((name) => this.#blocks.has(name));
  }

  /** The ID of the newest lock so far. */
  get lastId(): number {
    return lastId;
  }

  /** Reports whether a lock with this ID or an earlier one is still open. */
  hasUpTo(id: number): boolean {
    return (this.#list.first?.value.id ?? Infinity) <= id;
  }

  /** Adds a lock and returns its ID. */
  add(lock: OpenLock): number {
    this.#links.add(++lastId, this.#list.push(lock));
    return lastId;
  }

  /** Records a change of a lock's state, and removes the lock if it `isFinished`. */
  update(id: number, isFinished: boolean): void {
    const link = isFinished ? this.#links.take(id) : undefined;
    if (link) this.#list.remove(link);
    this.#changed?.resolve();
    this.#changed = undefined;
  }

  /** Returns the oldest locks. */
  values(limit: number = Infinity): OpenLock[] {
    const locks: OpenLock[] = [];
    for (let link = this.#list.first; link && locks.length < limit; link = link.next) locks.push(link.value);
    return locks;
  }

  some(filter: Filter): boolean {
    for (let link = this.#list.first; link; link = link.next) if (filter(link.value)) return true;
    return false;
  }

  /** Resolves when no lock matches, and the callers of finished releases have resumed. */
  async untilNone(filter: Filter): Promise<void> {
    while (this.some(filter)) {
      // A search after each change would visit every lock that does not match.
      for (const lock of this.values().filter(filter)) {
        while (this.#links.get(lock.id) && filter(lock)) {
          this.#changed ??= Promise.withResolvers<void>();
          await this.#changed.promise;
          await afterMicrotasks();
        }
      }
    }
  }

  /** Returns the locks whose blocks await the result. See `callingBlocks`. */
  async callers(): Promise<OpenLock[]> {
    return this.#list.first ? this.#inBlock(await callingBlocks()) : [];
  }

  /** Is like `callers` for the running function, which must have resumed from an `await`. */
  surrounding(): OpenLock[] {
    return this.#inBlock(surroundingBlocks());
  }

  #inBlock(ids: readonly number[]): OpenLock[] {
    return ids.flatMap((id) => this.#links.get(id)?.value ?? []).filter(isInBlock);
  }
}
