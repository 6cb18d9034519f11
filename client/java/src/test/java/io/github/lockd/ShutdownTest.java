package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests that closing a client or shutting it down frees no lock under running work. */
@ExtendWith(LockdExtension.class)
class ShutdownTest {
    @Test
    void shutdownServesOnlyTheRequestsOfRunningWork(LockdNode node, LockdClient client) throws Exception {
        Future<Boolean> drained = client.getLock("a").callWithLock(hold -> {
            List<Future<Boolean>> shutdown = List.of(startShutdown(node, client));
            client.getLock("nested").withLock(Hold::check);
            Fixtures.failure(ClientClosedException.class, Fixtures.Background.start(client.getLock("new")::acquire));
            return shutdown; // a bare future would prolong the hold
        }).get(0);
        assertTrue(drained.get());
        assertTrue(client.shutdown());
    }

    @Test
    void shutdownSignalsATermAndWaitsForItsRelease(LockdNode node, LockdClient client) throws Exception {
        Hold term = client.getElection("a").campaign();
        Future<Boolean> drained = startShutdown(node, client);
        assertTrue(term.awaitEnd(Fixtures.LONG));
        Fixtures.assertKept(node, "a");
        client.getLock("nested").withLock(Hold::check);
        assertFalse(drained.isDone());
        term.close();
        assertTrue(drained.get());
        assertEquals(WorkResult.Outcome.UNKNOWN, node.hold("a").previous().result().outcome());
    }

    @ParameterizedTest
    @CsvSource({"return,SUCCEEDED", "rethrow,INTERRUPTED", "check,INTERRUPTED", "fail,FAILED"})
    void stoppedLeaderRecordsItsOutcome(String mode, WorkResult.Outcome outcome, LockdNode node, LockdClient client)
            throws Exception {
        HoldTask<Exception> task = term -> {
            Fixtures.Background.start(() -> client.shutdown(Fixtures.LONG));
            Exception interrupt = assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
            switch (mode) {
                case "rethrow" -> throw interrupt;
                case "check" -> term.check();
                case "fail" -> throw new IOException();
                default -> assertFalse(term.isHeld());
            }
        };
        if (outcome == WorkResult.Outcome.FAILED) {
            assertThrows(IOException.class, () -> client.getElection("a").lead(task));
        } else {
            client.getElection("a").lead(task);
        }
        assertEquals(outcome, Fixtures.previousOutcome(node, "a"));
    }

    @Test
    void closeCutsAShutdownShort(LockdNode node, LockdClient client) throws Exception {
        Hold hold = client.getLock("a").acquire();
        hold.setResult(WorkResult.of(WorkResult.Outcome.FAILED));
        Future<Boolean> drained = startShutdown(node, client);
        client.close();
        assertFalse(drained.get());
        hold.close();
        assertEquals(WorkResult.Outcome.FAILED, Fixtures.previousOutcome(node, "a"));
    }

    @Test
    void closeKeepsEachHandleUntilItsRelease(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
        List<Hold> holds = List.of(client.getLock("a").acquire(), client.getLock("b").acquire());
        client.close();
        for (Hold hold : holds) {
            assertFalse(hold.isHeld());
            Fixtures.assertKept(node, hold.names().get(0));
            hold.close();
            assertTrue(Fixtures.isFree(node, hold.names().get(0)));
        }
    }

    /** The test node's clients connect through a proxy, which an outage restarts. */
    @Test
    void proxyRestartFreesNoLockOfOverdueWork(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
        Hold hold = client.getLock("a").acquire();
        assertFalse(client.shutdown(Duration.ZERO));
        node.disconnect();
        Fixtures.assertKept(node, "a");
        node.reconnect();
        hold.close();
        assertTrue(Fixtures.isFree(node, "a"));
    }

    @Test
    void closeAfterAShutdownFreesNoHandle(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).build();
        Hold hold = client.getLock("a").acquire();
        assertFalse(client.shutdown(Duration.ZERO));
        client.close();
        Fixtures.assertKept(node, "a");
        hold.close();
        assertEquals(WorkResult.Outcome.INTERRUPTED, Fixtures.previousOutcome(node, "a"));
    }

    @Test
    void workThatNeverEndsLosesItsLockAfterTheTtl(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.SHORT).timeout(Duration.ofSeconds(1)).build();
        client.getLock("a").asLock().lock();
        client.shutdown(Fixtures.LONG); // does not wait for its own caller
        assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
        assertEquals(WorkResult.Outcome.INTERRUPTED, Fixtures.previousOutcome(node, "a"));
        assertThrows(LockLostException.class, client.getLock("a").asLock()::unlock);
    }

    @Test
    void closeWaitsForARunningTask(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
        CompletableFuture<Void> entered = new CompletableFuture<>();
        Future<Boolean> task = Fixtures.Background.start(() -> client.getLock("a").callWithLock(hold -> {
            entered.complete(null);
            assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
            // The wait exceeds the time that a hold without a task has.
            return assertThrows(NotAcquiredException.class,
                    () -> node.hold("a", lock -> lock.maxWait(Duration.ofMillis(1500)))) != null;
        }));
        entered.get();
        client.close();
        assertTrue(Fixtures.isFree(node, "a"));
        LockLostException loss = Fixtures.failure(LockLostException.class, task);
        assertEquals(LockLostException.Reason.CLOSED, loss.reason());
        assertArrayEquals(new Throwable[0], loss.getSuppressed());
    }

    @Test
    void closeInsideATaskFreesTheLockAfterTheTask(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
        AtomicBoolean wasKept = new AtomicBoolean();
        assertThrows(LockLostException.class, () -> client.getLock("a").withLock(hold -> {
            client.close();
            assertFalse(hold.isHeld());
            NamedLock rival = node.otherClient().getLock("a").maxWait(Duration.ofMillis(1500));
            wasKept.set(rival.acquireAsync().handle((next, error) -> next == null).join());
        }));
        assertTrue(wasKept.get());
        Fixtures.awaitLock(node, "a", 0, 0);
    }

    @Test
    void closeLeavesTheLockOfAStuckTaskToExpire(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Duration.ofSeconds(1)).build();
        CompletableFuture<Hold> entered = new CompletableFuture<>();
        client.getLock("a").withLockAsync(hold -> {
            entered.complete(hold);
            return new CompletableFuture<>();
        });
        Hold hold = entered.get();
        client.close();
        assertFalse(hold.isHeld());
        assertEquals(TokenStatus.VALID, node.otherClient().checkToken("a", hold.token()));
    }

    @Test
    void callsAfterCloseFailClearlyAndCleanupDoesNot(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().build();
        Hold hold = client.getLock("a").acquire();
        EventStream<LockEvent> events = client.watch(Watch.lock("b"));
        Thread.currentThread().interrupt();
        client.close();
        assertTrue(Thread.interrupted());
        hold.close();
        assertTrue(Fixtures.isFree(node, "a"));
        client.close();
        assertThrows(ClientClosedException.class, events::take);
        assertThrows(ClientClosedException.class, client.getLock("a")::acquire);
        assertThrows(ClientClosedException.class, () -> client.watch(Watch.lock("b")));
        Fixtures.failure(ClientClosedException.class, client.inspectAsync("a"));
    }

    /** Starts a shutdown, and waits until it has taken effect. */
    private static Future<Boolean> startShutdown(LockdNode node, LockdClient client) {
        node.hold("election");
        Future<Hold> campaign = client.getElection("election").campaignAsync();
        Future<Boolean> drained = Fixtures.Background.start(() -> client.shutdown(Fixtures.LONG));
        Fixtures.failure(ClientClosedException.class, campaign);
        return drained;
    }
}
