package io.github.lockd.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.TokenStatus;
import io.github.lockd.UnavailableException;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

/** Tests the queries of both {@link Holders} and {@link Gate}. */
class HoldersTest {
    private final BlockingQueue<CompletableFuture<TokenStatus>> queries = new LinkedBlockingQueue<>();
    private volatile Thread querying;
    /** Leaves the responses to the test. */
    private final FakeCluster pending = (name, token) -> {
        CompletableFuture<TokenStatus> query = new CompletableFuture<>();
        querying = Thread.currentThread();
        queries.add(query);
        return query;
    };
    private Set<Long> held = Set.of(2L);

    private static List<Consumer<FencingToken>> guards(FakeCluster cluster) {
        Gate gate = new Gate(cluster.client());
        return List.of(new Holders(cluster.client(), "pool")::admit, token -> gate.admit("pool", token),
                token -> gate.enter("pool", token).close());
    }

    private static void assertStale(List<Consumer<FencingToken>> guards, FencingToken token) {
        guards.forEach(guard -> assertThrows(StaleTokenException.class, () -> guard.accept(token)));
    }

    @Test
    void verifiesEveryRequest() {
        var guards = guards((name, token) -> {
            assertEquals("pool", name);
            return CompletableFuture.completedFuture(held.contains(token) ? TokenStatus.VALID : TokenStatus.STALE);
        });
        assertStale(guards, FencingToken.of(1)); // the first request after a restart
        assertStale(guards, FencingToken.of(9)); // must not raise the fence
        guards.forEach(guard -> guard.accept(FencingToken.of(2)));
        held = Set.of(3L, 4L);
        assertStale(guards, FencingToken.of(2)); // another process has served 3
        guards.forEach(guard -> guard.accept(FencingToken.of(3)));
    }

    @Test
    void concurrentRequestsShareALaterQuery() throws Exception {
        Consumer<FencingToken> guard = sharing(Long.MAX_VALUE);
        Future<?> first = start(guard);
        List<Future<?>> later = List.of(start(guard), start(guard), start(guard));
        queries.take().complete(TokenStatus.VALID);
        first.get();
        queries.take().complete(TokenStatus.STALE);
        for (Future<?> request : later) {
            assertInstanceOf(StaleTokenException.class, assertThrows(Exception.class, request::get).getCause());
        }
        assertEquals(0, queries.size());
    }

    @Test
    void aSlowQueryDoesNotHoldUpTheNext() throws Exception {
        Consumer<FencingToken> guard = sharing(1);
        Future<?> slow = start(guard);
        CompletableFuture<TokenStatus> slowQuery = queries.take();
        Future<?> next = start(guard);
        queries.take().complete(TokenStatus.VALID);
        next.get();
        slowQuery.complete(TokenStatus.VALID);
        slow.get();
    }

    @Test
    void anInterruptedRequestDoesNotFailTheOthers() throws Exception {
        Consumer<FencingToken> guard = sharing(Long.MAX_VALUE);
        start(guard);
        List<Future<?>> later = List.of(start(guard), start(guard));
        queries.take().complete(TokenStatus.VALID);
        queries.take();
        querying.interrupt();
        queries.take().complete(TokenStatus.VALID);
        int admitted = 0;
        for (Future<?> request : later) {
            try {
                request.get();
                admitted++;
            } catch (ExecutionException e) {
                assertInstanceOf(InterruptedException.class, e.getCause().getCause());
            }
        }
        assertEquals(1, admitted);
    }

    @Test
    void aWrapperOfTheClientRunsOnTheThreadOfEachRequest() throws Exception {
        for (var guard : guards(pending).subList(0, 2)) {
            List<Future<?>> requests = List.of(start(guard), start(guard), start(guard));
            assertEquals(requests.size(), queries.size());
            for (Future<?> request : requests) {
                queries.take().complete(TokenStatus.VALID);
                request.get();
            }
        }
    }

    /** Returns a guard that shares queries, as it does with the library's own client. */
    private Consumer<FencingToken> sharing(long maxDelay) {
        Verifier verifier = new Verifier(pending.client(), true, maxDelay);
        return token -> verifier.verify("pool", token);
    }

    /** Starts a request, and returns once it waits. */
    private Future<?> start(Consumer<FencingToken> guard) {
        FutureTask<?> request = new FutureTask<>(() -> guard.accept(FencingToken.of(2)), null);
        Thread thread = new Thread(request);
        thread.setDaemon(true);
        thread.start();
        while (thread.isAlive() && thread.getState() != Thread.State.TIMED_WAITING) {
            Thread.yield();
        }
        return request;
    }

    @Test
    void rejectsAnImpossibleTokenWithoutAQuery() {
        assertStale(guards(FakeCluster.ALL_VALID), FencingTokenTest.parse("9223372036854775808", null));
    }

    @Test
    void admitsNothingDuringAnOutage() {
        UnavailableException outage = new UnavailableException("no response");
        FakeCluster cluster = (name, token) -> CompletableFuture.failedFuture(outage);
        for (var guard : guards(cluster)) {
            FencingException e = assertThrows(FencingException.class, () -> guard.accept(FencingToken.of(1)));
            assertEquals(503, e.httpStatus());
            assertSame(outage, e.getCause());
        }
    }

    @Test
    void cancelsAQueryThatTimesOut() {
        var query = new CompletableFuture<TokenStatus>() {
            @Override
            public TokenStatus get(long timeout, TimeUnit unit) throws TimeoutException {
                throw new TimeoutException();
            }
        };
        for (var guard : guards((name, token) -> query)) {
            FencingException e = assertThrows(FencingException.class, () -> guard.accept(FencingToken.of(1)));
            assertEquals(503, e.httpStatus());
        }
        assertTrue(query.isCancelled());
    }

    @Test
    void preservesAnInterrupt() {
        FakeCluster cluster = (name, token) -> new CompletableFuture<>();
        for (var guard : guards(cluster)) {
            Thread.currentThread().interrupt();
            FencingException e = assertThrows(FencingException.class, () -> guard.accept(FencingToken.of(1)));
            assertTrue(Thread.interrupted());
            assertEquals(503, e.httpStatus());
        }
    }
}
