package io.github.lockd.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.TokenStatus;
import io.github.lockd.UnavailableException;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

/** Tests the queries of both {@link Holders} and {@link Gate}. */
class HoldersTest {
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
