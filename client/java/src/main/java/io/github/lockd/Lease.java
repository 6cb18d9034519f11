package io.github.lockd;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/**
 * A hold with its own TTL, which outlives the client and the process. The client does not renew it.
 *
 * <p>A release, takeover or break by another client can go unnoticed until the next {@link #renew}.
 * A lease cannot nominate a successor.
 */
public interface Lease extends Hold {
    /** Returns the reference with which any process can renew, release or take over the lease. */
    LeaseRef ref();

    /**
     * Extends the lease to at least {@code ttl} from now.
     *
     * @throws LockLostException if the lease has ended
     * @throws RejectedException with {@link ErrorCode#BEING_BROKEN} if the lease would outlast the
     *     grace period of a break
     */
    void renew(Duration ttl) throws InterruptedException;

    /** Starts {@link #renew} without blocking. */
    CompletableFuture<Void> renewAsync(Duration ttl);

    /**
     * Works like {@link #release}, but keeps the lock unavailable for the given time, at most until
     * the lease would have expired. If the call fails, {@link #close} does not free the lock.
     */
    void releaseAfter(Duration delay);
}
