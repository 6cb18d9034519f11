package io.github.lockd.guard;

import io.github.lockd.LockdClient;
import io.github.lockd.LockdException;
import io.github.lockd.TokenStatus;
import io.github.lockd.internal.util.Text;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Verifies tokens with the cluster. Concurrent calls for one token share a query, but a call uses
 * only a query that started after the call did. An older response could admit a token that has
 * become stale, or reject a new one.
 *
 * <p>Calls for different tokens share nothing, because the cluster can fail a query for one token.
 */
final class Verifier {
    /** The limit on a check in nanoseconds, because the client retries throughout an outage. */
    private static final long TIMEOUT = TimeUnit.SECONDS.toNanos(10);

    private final LockdClient client;
    private final ConcurrentMap<Key, Query> running = new ConcurrentHashMap<>();

    Verifier(LockdClient client) {
        this.client = Objects.requireNonNull(client, "client");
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
            return check(key, System.nanoTime() + TIMEOUT) == TokenStatus.VALID;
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

    private TokenStatus check(Key key, long deadline)
            throws InterruptedException, ExecutionException, TimeoutException {
        Query query = new Query();
        Query earlier = running.putIfAbsent(key, query);
        if (earlier != null) {
            earlier.next.compareAndSet(null, query);
            query = earlier.next.get();
            await(earlier.status, deadline);
            if (query.isClaimed.getAndSet(true)) {
                // A query can fail because its own caller has left, so a failure is not shared.
                TokenStatus shared = await(query.status, deadline);
                return shared == null ? send(key, deadline) : shared;
            }
            running.putIfAbsent(key, query);
        }
        TokenStatus status = null;
        try {
            status = send(key, deadline);
            return status;
        } finally {
            running.remove(key, query); // first, so that no call joins a next query that has started
            query.status.complete(status);
        }
    }

    private TokenStatus send(Key key, long deadline)
            throws InterruptedException, ExecutionException, TimeoutException {
        CompletableFuture<TokenStatus> query = client.checkTokenAsync(key.name, key.token);
        try {
            return await(query, deadline);
        } finally {
            query.cancel(false);
        }
    }

    private static TokenStatus await(CompletableFuture<TokenStatus> query, long deadline)
            throws InterruptedException, ExecutionException, TimeoutException {
        return query.get(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
    }

    private static FencingException unavailable(Key key, String reason, Throwable cause) {
        return FencingException.unavailable("check holders of " + Text.quote(key.name) + ": " + reason, cause);
    }

    private record Key(String name, long token) {}

    private static final class Query {
        /** Completes with null if the query fails. */
        final CompletableFuture<TokenStatus> status = new CompletableFuture<>();
        /** The query for the calls that arrive while this one runs. */
        final AtomicReference<Query> next = new AtomicReference<>();
        /** Whether one of the calls that share the query has undertaken to send it. */
        final AtomicBoolean isClaimed = new AtomicBoolean();
    }
}
