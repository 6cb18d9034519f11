package io.github.lockd.guard;

import io.github.lockd.LockdClient;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import java.net.HttpURLConnection;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Protects resources under exclusive and shared locks. Each resource has the name of its lock. For
 * semaphores, use {@link Holders}.
 *
 * <p>A gate verifies every token with the cluster, so it also rejects a stale token after a
 * restart, or if another process has served the next holder. It also rejects tokens below the
 * highest floor that it has seen, called the fence. The fence covers a response that arrives late.
 *
 * <p>A gate is safe for concurrent use.
 */
public final class Gate {
    /** The limit on the memory of a gate, which discards its fences when it has this many. */
    private static final int MAX_FENCES = 100_000;

    private final Verifier verifier;
    private final ConcurrentMap<String, Long> fences = new ConcurrentHashMap<>();
    /** Has an entry only while a request uses or waits for the resource. */
    private final ConcurrentMap<String, Queue> queues = new ConcurrentHashMap<>();

    /** Creates a gate that verifies tokens through a client. The caller closes the client. */
    public Gate(LockdClient client) {
        verifier = new Verifier(client);
    }

    /**
     * Checks a token, and raises the fence of the resource to its floor.
     *
     * <p>The admitted operation must finish before one with a higher floor starts. Use {@link
     * #enter} or the resource's own lock to ensure that.
     *
     * @param resource the name of the lock that protects the resource
     * @throws StaleTokenException if the token does not hold the lock, or is below the fence
     * @throws FencingException with status 400 if the name is invalid, or 503 if the query fails
     */
    public void admit(String resource, FencingToken token) {
        verifier.verify(checkName(resource), token);
        if (fences.size() >= MAX_FENCES) {
            fences.clear();
        }
        long fence = fences.merge(resource, token.floor(), (a, b) -> Long.compareUnsigned(a, b) > 0 ? a : b);
        // A stale token has not changed the fence, because its floor is no greater than its value.
        if (Long.compareUnsigned(token.value(), fence) < 0) {
            throw new StaleTokenException("stale token: " + Long.toUnsignedString(token.value())
                    + " is below the fence of " + Text.quote(resource) + " (" + Long.toUnsignedString(fence) + ")");
        }
    }

    /**
     * Waits until no other permit for the resource is open, and then {@linkplain #admit admits} the
     * token. A slow write by the previous holder therefore cannot complete after the next holder
     * has read. Requests enter in order of arrival. A permit is not reentrant.
     *
     * @return the permit, which the caller must close after its last access to the resource
     * @throws FencingException if {@link #admit} throws it, or with status 503 if the thread is
     *     interrupted. The interrupt is preserved.
     */
    public Permit enter(String resource, FencingToken token) {
        return enter(resource, token, ChronoUnit.FOREVER.getDuration());
    }

    /**
     * Works like {@link #enter(String, FencingToken)}, but limits the wait for other permits.
     *
     * @throws FencingException with status 503 if the timeout elapses
     */
    public Permit enter(String resource, FencingToken token, Duration timeout) {
        Objects.requireNonNull(token, "token");
        long nanos = Arguments.timeout(timeout);
        Permit permit = awaitTurn(resource, nanos);
        try {
            admit(resource, token);
            return permit;
        } catch (RuntimeException | Error e) {
            permit.close();
            throw e;
        }
    }

    /** Discards the fence of a resource. */
    public void forget(String resource) {
        fences.remove(resource);
    }

    /** Returns the number of resources that requests use or wait for. */
    int busyResources() {
        return queues.size();
    }

    private static String checkName(String resource) {
        try {
            return Arguments.name(resource);
        } catch (InvalidArgumentException e) { // The name can come from the URL.
            throw new FencingException(HttpURLConnection.HTTP_BAD_REQUEST, e.getMessage(), e);
        }
    }

    private Permit awaitTurn(String resource, long nanos) {
        Semaphore turn = queues.compute(resource, (name, queue) -> queue == null ? new Queue() : queue.plus(1)).turn();
        Permit permit = null;
        try {
            if (!turn.tryAcquire(nanos, TimeUnit.NANOSECONDS)) {
                throw FencingException.unavailable("wait for " + Text.quote(resource) + ": timed out", null);
            }
            permit = new Permit(resource, turn);
            return permit;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw FencingException.unavailable("wait for " + Text.quote(resource) + ": interrupted", e);
        } finally {
            if (permit == null) {
                leave(resource);
            }
        }
    }

    private void leave(String resource) {
        queues.compute(resource, (name, queue) -> queue.length() == 1 ? null : queue.plus(-1));
    }

    /** The exclusive use of a resource by an admitted request. */
    public final class Permit implements AutoCloseable {
        private final String resource;
        private final Semaphore turn;
        private final AtomicBoolean closed = new AtomicBoolean();

        private Permit(String resource, Semaphore turn) {
            this.resource = resource;
            this.turn = turn;
        }

        /**
         * Lets the next request enter. It is idempotent, and any thread may call it, such as the
         * one that completes an asynchronous request.
         */
        @Override
        public void close() {
            if (closed.compareAndSet(false, true)) {
                turn.release();
                leave(resource);
            }
        }
    }

    /** The requests for one resource. The length includes the request that has the turn. */
    private record Queue(Semaphore turn, int length) {
        Queue() {
            this(new Semaphore(1, true), 1);
        }

        Queue plus(int requests) {
            return new Queue(turn, length + requests);
        }
    }
}
