package io.github.lockd.guard;

import io.github.lockd.LockdClient;
import io.github.lockd.LockdException;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Text;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Protects a resource under a semaphore by verifying tokens with the cluster. A {@link Gate} does
 * not work for semaphores, because the holder that lost its slot need not be the oldest one.
 *
 * <p>The cluster is queried once for each new token. An instance is safe for concurrent use.
 */
public final class Holders {
    private final LockdClient client;
    private final String name;
    /** The tokens that were valid at the last query. */
    private final AtomicReference<Set<Long>> cache = new AtomicReference<>(Set.of());

    /** Creates a guard for the semaphore with the given name. The caller closes the client. */
    public Holders(LockdClient client, String name) {
        this.client = Objects.requireNonNull(client, "client");
        this.name = Arguments.name(name);
    }

    /**
     * Checks a token. Once a new holder has been admitted, the previous holder of its slot is
     * rejected.
     *
     * <p>An admitted operation must finish before another holder is admitted. Use the resource's
     * own lock to ensure that.
     *
     * @throws StaleTokenException if the token does not hold the semaphore
     * @throws FencingException with status 503 if the query fails or the thread is interrupted. The
     *     interrupt is preserved.
     */
    public void admit(FencingToken token) {
        long value = token.value();
        for (Set<Long> cached = cache.get(); !cached.contains(value); cached = cache.get()) {
            // A cluster grants no token above Long.MAX_VALUE.
            List<Long> valid = value < 0 ? List.of() : query(value, cached);
            if (!valid.contains(value)) {
                throw new StaleTokenException(
                        "stale token: " + Long.toUnsignedString(value) + " no longer holds " + Text.quote(name));
            }
            // A holder that a concurrent call has admitted may have replaced this one.
            if (cache.compareAndSet(cached, Set.copyOf(valid))) {
                return;
            }
        }
    }

    private List<Long> query(long token, Set<Long> cached) {
        // A query can take several requests. It must check a replaced token after its successor.
        List<Long> tokens = new ArrayList<>(cached);
        tokens.add(0, token);
        try {
            return client.validTokens(name, tokens);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw FencingException.unavailable("check holders of " + Text.quote(name) + ": interrupted", e);
        } catch (LockdException e) {
            throw FencingException.unavailable("check holders of " + Text.quote(name) + ": " + e.getMessage(), e);
        }
    }
}
