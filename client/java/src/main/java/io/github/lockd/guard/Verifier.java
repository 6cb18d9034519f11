package io.github.lockd.guard;

import io.github.lockd.LockdClient;
import io.github.lockd.LockdException;
import io.github.lockd.TokenStatus;
import io.github.lockd.internal.Client;
import io.github.lockd.internal.util.Text;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * Verifies tokens with the cluster. Concurrent calls for one token share a query, but a call uses
 * only a query that started after the call did. An older response could admit a token that has
 * become stale, or reject a new one.
 *
 * <p>Calls for different tokens share nothing, because the cluster can fail a query for one token.
 * Neither do calls through a wrapper of the client, which may depend on the calling thread.
 */
final class Verifier {
    /** The limit on a check in nanoseconds, because the client retries throughout an outage. */
    private static final long TIMEOUT = TimeUnit.SECONDS.toNanos(10);
    /** Keeps a distant cluster from costing a request two round trips. */
    private static final long MAX_QUERY_DELAY = TimeUnit.MILLISECONDS.toNanos(5);

    private final LockdClient client;
    private final boolean isShared;
    /** How long a query waits for the previous one, in nanoseconds. */
    private final long maxDelay;
    /** The newest unfinished query for each key. */
    private final ConcurrentMap<Key, Query> latest = new ConcurrentHashMap<>();

    Verifier(LockdClient client) {
        this(client, client instanceof Client, MAX_QUERY_DELAY);
    }

    Verifier(LockdClient client, boolean isShared, long maxDelay) {
        this.client = Objects.requireNonNull(client, "client");
        this.isShared = isShared;
        this.maxDelay = maxDelay;
    }

    /** Implements {@link Holders#admit} for a valid name. */
    void verify(String name, FencingToken token) {
        long value = token.value();
        // A cluster grants no token above Long.MAX_VALUE.
        if (value < 0 || !isHeld(new Key(name, value))) {
            throw new StaleTokenException(
                    "stale token: " + Long.toUnsignedString(value) + " does not hold the lock " + Text.quote(name));
        }
    }

    private boolean isHeld(Key key) {
        try {
            long deadline = System.nanoTime() + TIMEOUT;
            return (isShared ? share(key, deadline) : send(key, deadline)) == TokenStatus.VALID;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw unavailable(key, "interrupted", e);
        } catch (TimeoutException e) {
            throw unavailable(key, "the cluster did not respond", e);
        } catch (ExecutionException e) {
            throw unavailable(key, e.getCause().getMessage(), e.getCause());
        } catch (LockdException e) {
            throw unavailable(key, e.getMessage(), e);
        }
    }

    private TokenStatus share(Key key, long deadline)
            throws InterruptedException, ExecutionException, TimeoutException {
        Query query = new Query();
        Query previous = latest.putIfAbsent(key, query);
        while (previous != null) {
            if (!previous.hasStarted) {
                return join(key, previous, deadline);
            }
            if (latest.replace(key, previous, query)) {
                break;
            }
            previous = latest.putIfAbsent(key, query);
        }
        try {
            if (previous != null) {
                previous.finished.await(maxDelay, TimeUnit.NANOSECONDS);
            }
            query.hasStarted = true;
            query.status = send(key, deadline);
            return query.status;
        } finally {
            latest.remove(key, query);
            query.finished.countDown();
        }
    }

    private TokenStatus join(Key key, Query query, long deadline)
            throws InterruptedException, ExecutionException, TimeoutException {
        if (!query.finished.await(deadline - System.nanoTime(), TimeUnit.NANOSECONDS)) {
            throw new TimeoutException();
        }
        // A query can fail because its own caller has left, so a failure is not shared.
        return query.status == null ? send(key, deadline) : query.status;
    }

    private TokenStatus send(Key key, long deadline)
            throws InterruptedException, ExecutionException, TimeoutException {
        CompletableFuture<TokenStatus> query = client.checkTokenAsync(key.name, key.token);
        try {
            return query.get(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
        } finally {
            query.cancel(false);
        }
    }

    private static FencingException unavailable(Key key, String reason, Throwable cause) {
        return FencingException.unavailable("check holders of " + Text.quote(key.name) + ": " + reason, cause);
    }

    private record Key(String name, long token) {}

    /** A query that the first of its callers sends. */
    private static final class Query {
        final CountDownLatch finished = new CountDownLatch(1);
        volatile boolean hasStarted;
        /** Stays null if the query fails. */
        volatile TokenStatus status;
    }
}
