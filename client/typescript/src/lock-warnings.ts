// Warnings about uses of locks that would otherwise hang or overlap silently.

import { awaitingFunctions, FINDS_WAITING_BLOCKS } from "./callers.js";
import type { SessionLock } from "./lock.js";
import type { OpenLock, OpenLocks } from "./open-locks.js";
import { startTimer } from "./real-time.js";
import { warnOnce } from "./warnings.js";

/** How long a grant that no function awaits may stay unused, in milliseconds. */
const UNUSED_GRANT = 2000;
/** How long a request waits behind one handle of its own client before a warning, in milliseconds. */
const WAIT_BEHIND_HANDLE = 15_000;
const MAX_SEARCHED_LOCKS = 100;

/**
 * Starts a timer that warns if a request stays queued behind a hold of the same client whose user is
 * unknown. Only the length of the wait then suggests that the user is the caller.
 */
export function watchOwnHandle(names: readonly string[], locks: OpenLocks): NodeJS.Timeout {
  const { lastId } = locks;
  const isSuspect = (lock: OpenLock) => lock.id <= lastId && !(lock.isInBlock && FINDS_WAITING_BLOCKS) && lock.held;
  return startTimer(() => {
    const suspects = locks.values(MAX_SEARCHED_LOCKS).filter(isSuspect);
    const name = names.find((name) => suspects.some((lock) => lock.names.includes(name)));
    if (!name) return;
    const problem = `a request for ${name} has waited ${WAIT_BEHIND_HANDLE / 1000}s for a hold of the same client`;
    const remedy = "pass the enclosing lock, as in { parent: lock, reentrant: true }";
    warnOnce(`${problem}; if its caller has that hold, it waits for itself (${remedy})`, "LOCKD_SELF_WAIT");
  }, WAIT_BEHIND_HANDLE).unref();
}

/**
 * Warns if no function awaits the lock that the running function is about to return, and no callback
 * uses it either. That happens when the call has lost a Promise.race.
 */
export function warnIfUnreceived(lock: SessionLock): void {
  const outermost = awaitingFunctions().at(-1);
  if (outermost !== "lock" && outermost !== "tryLock") return;
  const { name, token } = lock;
  let isTokenRead = false;
  Object.defineProperty(lock, "token", {
    get() {
      isTokenRead = true;
      return token;
    },
  });
  startTimer(() => {
    Object.defineProperty(lock, "token", { value: token });
    if (isTokenRead || lock.hasSignal || !lock.held) return;
    const remedy = "limit a call with signal: AbortSignal.timeout(milliseconds), not with Promise.race";
    warnOnce(
      `${name} was granted and stays held, but no code seems to have received it (${remedy})`,
      "LOCKD_UNRECEIVED",
    );
  }, UNUSED_GRANT).unref();
}
