package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests that a lost lock stops its work, and that a loss is distinct from misuse. */
@ExtendWith(LockdExtension.class)
class LossTest {
    @Test
    void withLockInterruptsItsTaskInAnOutage(LockdNode node) throws Exception {
        List<SessionState> states = new CopyOnWriteArrayList<>();
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.SHORT).sessionListener(states::add).build()) {
            CompletableFuture<Hold> entered = new CompletableFuture<>();
            Future<LockLostException> task = Fixtures.Background.start(() -> {
                NamedLock lock = client.getLock("a");
                LockLostException loss = assertThrows(LockLostException.class, () -> lock.withLock(hold -> {
                    entered.complete(hold);
                    Fixtures.sleepUntilInterrupted();
                }));
                assertFalse(Thread.currentThread().isInterrupted());
                return loss;
            });
            Hold hold = entered.get();
            node.disconnect();
            Hold next = node.otherClient().getLock("a").acquire();
            assertEquals(Duration.ZERO, hold.validFor());
            assertEquals(LockLostException.Reason.EXPIRED, task.get().reason());
            assertInstanceOf(InterruptedException.class, task.get().getSuppressed()[0]);
            assertEquals(WorkResult.Outcome.INTERRUPTED, next.previous().result().outcome());
            Fixtures.await(() -> states.contains(SessionState.LOST));
            assertEquals(SessionState.JEOPARDY, states.get(states.indexOf(SessionState.LOST) - 1));
            next.close();
        }
    }

    @Test
    void lossIsSignaledWithoutACheck(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.SHORT).build()) {
            Future<LockLostException> lock = client.getLock("lock").acquire().onLoss();
            Future<LockLostException> lease = client.getLock("lease").lease(Fixtures.SHORT).onLoss();
            node.disconnect();
            assertEquals(LockLostException.Reason.EXPIRED, lock.get().reason());
            assertEquals(LockLostException.Reason.EXPIRED, lease.get().reason());
        }
    }

    @Test
    void timeoutOfOneStageLeavesTheOtherHandlersOfALoss(LockdNode node, LockdClient client) throws Exception {
        CompletableFuture<LockLostException> loss = client.getLock("a").acquire().onLoss();
        Future<LockLostException.Reason> handled = loss.thenApply(LockLostException::reason);
        loss.thenRun(() -> {}).completeExceptionally(new TimeoutException());
        node.lose("a");
        assertEquals(LockLostException.Reason.BROKEN, handled.get());
    }

    @Test
    void withLockTakesBackOnlyItsOwnInterrupt(LockdNode node, LockdClient client) {
        for (boolean wasInterrupted : List.of(false, true)) {
            assertThrows(LockLostException.class, () -> client.getLock("a").withLock(hold -> {
                Future<?> lost = Fixtures.Background.start(() -> {
                    node.lose("a");
                    return null;
                });
                if (wasInterrupted) {
                    Thread.currentThread().interrupt();
                }
                while (!lost.isDone() || !Thread.currentThread().isInterrupted()) {
                    Thread.yield();
                }
            }));
            assertEquals(wasInterrupted, Thread.interrupted());
        }
    }

    @Test
    void innerTaskDoesNotSwallowTheInterruptOfTheOuterOne(LockdNode node, LockdClient client) {
        LockLostException loss = assertThrows(LockLostException.class, () -> client.getLock("outer").withLock(outer -> {
            assertThrows(LockLostException.class, () -> client.getLock("inner").withLock(inner -> {
                for (Hold hold : List.of(outer, inner)) {
                    CompletableFuture.runAsync(() -> node.lose(hold.names().get(0)));
                    assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
                }
            }));
            Fixtures.sleepUntilInterrupted();
        }));
        assertInstanceOf(InterruptedException.class, loss.getSuppressed()[0]);
        assertFalse(Thread.interrupted());
    }

    @Test
    void releaseByAnotherThreadStopsTheTask(LockdClient client) {
        LockLostException loss = assertThrows(LockLostException.class, () -> client.getLock("a").withLock(hold -> {
            Fixtures.Background.start(hold::releaseAsync);
            Fixtures.sleepUntilInterrupted();
        }));
        assertEquals(LockLostException.Reason.RELEASED, loss.reason());
    }

    @Test
    void handOverByAnotherThreadWaitsForTheTask(LockdNode node, LockdClient client) {
        AtomicReference<TokenStatus> duringCleanup = new AtomicReference<>();
        LockLostException loss = assertThrows(LockLostException.class, () -> client.getLock("a").withLock(hold -> {
            Future<Hold> successor = node.otherClient().getLock("a").acquireAsync();
            Fixtures.awaitLock(node, "a", 1, 1);
            Fixtures.Background.start(() -> hold.handOver(Fixtures.LONG));
            assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
            assertThrows(TimeoutException.class, () -> successor.get(200, TimeUnit.MILLISECONDS));
            duringCleanup.set(client.checkToken("a", hold.token()));
        }));
        assertEquals(LockLostException.Reason.YIELDED, loss.reason());
        assertEquals(TokenStatus.VALID, duringCleanup.get());
    }

    @Test
    void closeIsIdempotentOnAnyThreadAndAfterALoss(LockdNode node, LockdClient client) throws Exception {
        Hold first = client.getLock("a").acquire();
        CompletableFuture.runAsync(first::close).get();
        Hold second = client.getLock("a").tryAcquire().orElseThrow();
        first.close();
        first.release();
        assertEquals(TokenStatus.VALID, client.checkToken("a", second.token()));

        node.lose("a");
        second.close();
        assertEquals(LockLostException.Reason.BROKEN, assertThrows(LockLostException.class, second::release).reason());
    }

    @Test
    void breakLeavesItsGracePeriod(LockdNode node, LockdClient client) throws Exception {
        try (Hold hold = client.getLock("a").acquire()) {
            node.otherClient().breakLock("a", hold.token(), BreakOptions.graceful(Fixtures.LONG, "maintenance"));
            assertEquals("maintenance", hold.onBreak().get().reason());
            assertTrue(hold.isHeld());
        }
        assertTrue(Fixtures.isFree(node, "a"));
    }

    @Test
    void blockedCallbackDoesNotStopKeepAlives(LockdNode node) throws Exception {
        CompletableFuture<Void> unblock = new CompletableFuture<>();
        try (LockdClient client = node.clientBuilder().ttl(Duration.ofSeconds(7)).build();
                Hold hold = client.getLock("a").acquire()) {
            Hold blocker = node.hold("b");
            CompletableFuture<Hold> blocked = new CompletableFuture<>();
            client.getLock("b").acquireAsync().thenAccept(granted -> {
                blocked.complete(granted);
                unblock.join();
            });
            blocker.close();
            blocked.get();
            Instant deadline = hold.validUntil();
            Fixtures.await(() -> hold.validUntil().isAfter(deadline.plusMillis(100)) && hold.isHeld());
            assertTrue(blocked.get().isHeld());
            blocked.get().close();
        } finally {
            unblock.complete(null);
        }
    }

    @Test
    void leaderNeverResumesALostTerm(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.SHORT).build()) {
            List<Hold> terms = new ArrayList<>();
            client.getElection("a").lead(term -> {
                terms.add(term);
                if (terms.size() == 1) {
                    node.disconnect();
                    term.onLoss().thenRun(node::reconnect);
                    Fixtures.sleepUntilInterrupted();
                }
                assertFalse(terms.get(0).isHeld());
            });
            assertTrue(terms.get(1).token() > terms.get(0).token());
            assertEquals(Optional.empty(), client.getElection("a").leader());
        }
    }

    @Test
    void asynchronousWorkReportsItsLoss(LockdNode node, LockdClient client) {
        Future<String> work = client.getLock("a").withLockAsync(hold -> hold.onLoss().thenApply(loss -> "stopped"));
        node.lose("a");
        assertEquals(LockLostException.Reason.BROKEN, Fixtures.failure(LockLostException.class, work).reason());
    }
}
