package io.github.lockd;

/**
 * One lock in a listing.
 *
 * @param name the lock name
 * @param slots the number of slots of a semaphore, or 0
 * @param holderCount the number of holds
 * @param waiterCount the number of queued requests
 */
public record LockSummary(String name, int slots, long holderCount, long waiterCount) {}
