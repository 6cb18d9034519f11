/**
 * A client for lockd: locks, semaphores, leases and leader election.
 *
 * <pre>{@code
 * try (LockdClient client = LockdClient.create()) {
 *     client.getLock("jobs/nightly").withLock(hold -> write(hold.token()));
 * }
 * }</pre>
 *
 * <p>Start with {@link io.github.lockd.LockdClient}. All types are safe for concurrent use, also on
 * virtual threads. Arguments must not be null unless a method says otherwise.
 *
 * <p>The client runs listeners and completes futures on daemon threads that it uses for nothing
 * else. Such code may block without delaying keepalives or other notifications.
 */
package io.github.lockd;
