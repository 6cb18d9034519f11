import type { Value } from "./msgpack.js";
import type { OpenLock } from "./open-locks.js";
import { LOST, releaseOptionList } from "./option-list.js";

const MAX_FINAL_RELEASES = 256;

/**
 * Returns the holds and the options of a CloseOnDisconnect request. If `interruptsHandles` is not
 * set, only a running block is known to be unfinished.
 */
export function finalReleases(locks: readonly OpenLock[], interruptsHandles: boolean): [holds: Value, options: Value] {
  // Any level of a re-entered hold may be the one that ends it, so all get the same options.
  const outermost = new Map<number, OpenLock>();
  for (const lock of locks) if (outermost.get(lock.token)?.isReleased !== false) outermost.set(lock.token, lock);

  const delayed: Value[] = [];
  const others: Value[] = [];
  for (const lock of locks) {
    const { name, token, isInBlock, result, isReleased, hasLockDelay, isOverLimit } = outermost.get(lock.token) ?? lock;
    const isUnfinished = !isReleased && (isInBlock || interruptsHandles);
    const options = releaseOptionList(result ?? (isUnfinished ? { outcome: "interrupted" } : undefined));
    if (isOverLimit || (hasLockDelay && !isReleased)) delayed.push([name, token, [...options, ...LOST]]);
    else if (options.length > 0) others.push([name, token, options]);
  }
  return [[...delayed, ...others].slice(0, MAX_FINAL_RELEASES), delayed.length > MAX_FINAL_RELEASES ? LOST : null];
}
