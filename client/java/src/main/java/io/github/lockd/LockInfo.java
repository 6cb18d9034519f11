package io.github.lockd;

import java.time.Duration;
import java.util.List;
import java.util.Optional;

/**
 * The state of a lock.
 *
 * @param summary the name and the counts
 * @param floor the lowest token among the holders at the last grant
 * @param holders up to 1,000 holders, in order of token
 * @param waiters up to 1,000 waiters, in queue order
 */
public record LockInfo(LockSummary summary, long floor, List<Holder> holders, List<Waiter> waiters) {
    /**
     * A hold that occupies the lock.
     *
     * @param token the fencing token
     * @param names all locks of the hold
     * @param mode the mode of the hold
     * @param value its value
     * @param origin its client
     * @param heldFor the time since the grant
     * @param expiresIn the remaining time of a lease, lock-delay or minimum hold
     * @param endReason how the work ended, if only a lock-delay or a minimum hold remains
     * @param result the result of that work
     * @param pendingBreak the break that an operator has started
     * @param liveness the client's liveness, which is unknown without {@link ReadOption#LIVENESS}
     * @param shards the number of shards that a pool's member keeps, without those that are moving
     * @param poolCount the {@link Hold#poolCount} of an item that a pool has granted
     */
    public record Holder(long token, List<String> names, LockMode mode, Value value, Origin origin,
            Duration heldFor, Optional<Duration> expiresIn, Optional<EndReason> endReason, WorkResult result,
            Optional<Break> pendingBreak, Liveness liveness, int shards, int poolCount) {}

    /**
     * A queued request.
     *
     * @param session the number of its session
     * @param seq the number of the request within its session
     * @param names all requested locks
     * @param mode the requested mode
     * @param priority its queue priority
     * @param value the value that its hold will have
     * @param origin its client
     * @param waitingFor the time in the queue
     * @param liveness the client's liveness, which is unknown without {@link ReadOption#LIVENESS}
     */
    public record Waiter(long session, long seq, List<String> names, LockMode mode, int priority, Value value,
            Origin origin, Duration waitingFor, Liveness liveness) {}
}
