package io.github.lockd.guard;

import io.github.lockd.LockdClient;
import io.github.lockd.internal.util.Arguments;

/**
 * Protects a resource under a semaphore by verifying tokens with the cluster. A {@link Gate} does
 * not work for semaphores, because the holder that lost its slot need not be the oldest one.
 *
 * <p>Every request is verified by a query that starts after its arrival. A cached result would
 * admit a stale token after another process has served the next holder. Concurrent requests with
 * the same token share queries, unless the guard has a wrapper of the client. An instance is safe
 * for concurrent use.
 */
public final class Holders {
    private final Verifier verifier;
    private final String name;

    /** Creates a guard for the semaphore with the given name. The caller closes the client. */
    public Holders(LockdClient client, String name) {
        verifier = new Verifier(client);
        this.name = Arguments.name(name);
    }

    /**
     * Checks that a token currently holds the lock.
     *
     * <p>An admitted operation must finish before another holder is admitted. Use the resource's
     * own lock to ensure that.
     *
     * @throws StaleTokenException if the token does not hold the semaphore
     * @throws FencingException with status 503 if the query fails or takes more than 10 seconds, or
     *     if the thread is interrupted. The interrupt is preserved.
     */
    public void admit(FencingToken token) {
        verifier.verify(name, token);
    }
}
