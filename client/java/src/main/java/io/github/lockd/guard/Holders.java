package io.github.lockd.guard;

import io.github.lockd.LockdClient;
import io.github.lockd.LockdException;
import io.github.lockd.TokenStatus;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Text;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * Protects a resource under a semaphore by verifying tokens with the cluster. A {@link Gate} does
 * not work for semaphores, because the holder that lost its slot need not be the oldest one.
 *
 * <p>The cluster is queried for every request. A cached result would admit a stale token after
 * another process has served the next holder. An instance is safe for concurrent use.
 */
public final class Holders {
    /** The limit on a query, because the client retries throughout an outage. */
    private static final long QUERY_TIMEOUT_SECONDS = 10;

    private final LockdClient client;
    private final String name;

    /** Creates a guard for the semaphore with the given name. The caller closes the client. */
    public Holders(LockdClient client, String name) {
        this.client = Objects.requireNonNull(client, "client");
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
        long value = token.value();
        // A cluster grants no token above Long.MAX_VALUE.
        if (value < 0 || !isHeldBy(value)) {
            throw new StaleTokenException(
                    "stale token: " + Long.toUnsignedString(value) + " does not hold the lock " + Text.quote(name));
        }
    }

    private boolean isHeldBy(long token) {
        try {
            return await(client.checkTokenAsync(name, token)) == TokenStatus.VALID;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw unavailable("interrupted", e);
        } catch (TimeoutException e) {
            throw unavailable("the cluster did not respond", e);
        } catch (ExecutionException e) {
            throw unavailable(e.getCause().getMessage(), e.getCause());
        } catch (LockdException e) {
            throw unavailable(e.getMessage(), e);
        }
    }

    private static TokenStatus await(CompletableFuture<TokenStatus> query)
            throws InterruptedException, ExecutionException, TimeoutException {
        try {
            return query.get(QUERY_TIMEOUT_SECONDS, TimeUnit.SECONDS);
        } finally {
            query.cancel(false);
        }
    }

    private FencingException unavailable(String reason, Throwable cause) {
        return FencingException.unavailable("check holders of " + Text.quote(name) + ": " + reason, cause);
    }
}
