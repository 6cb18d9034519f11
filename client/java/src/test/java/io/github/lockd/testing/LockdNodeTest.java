package io.github.lockd.testing;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.ClientClosedException;
import io.github.lockd.EndReason;
import io.github.lockd.Hold;
import io.github.lockd.Lease;
import io.github.lockd.LockLostException;
import io.github.lockd.LockLostException.Reason;
import io.github.lockd.LockdClient;
import io.github.lockd.MissedException;
import io.github.lockd.NamedLock;
import io.github.lockd.NotAcquiredException;
import io.github.lockd.RunOnce;
import io.github.lockd.TestThreads;
import io.github.lockd.UnavailableException;
import io.github.lockd.WorkResult;
import java.time.Duration;
import java.time.YearMonth;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(LockdExtension.class)
class LockdNodeTest {
    private static final Duration HOUR = Duration.ofHours(1);

    @Test
    void holdCompetesWithTheCodeUnderTest(LockdNode node, LockdClient client) throws Exception {
        Hold hold = node.hold("a");
        assertTrue(client.getLock("a").tryAcquire().isEmpty());
        hold.release();
        assertTrue(client.getLock("a").tryAcquire().isPresent());
        assertThrows(NotAcquiredException.class, () -> node.hold("a"));
    }

    @Test
    void holdSimulatesAReplica(LockdNode node, LockdClient client) {
        String yearly = "0 0 1 " + YearMonth.now().plusMonths(6).getMonthValue() + " * UTC";
        RunOnce job = client.runOnce("a", yearly).maxWait(Duration.ZERO);
        Hold plain = node.hold("a");
        assertThrows(MissedException.class, () -> job.run(hold -> {}));
        plain.release();
        Hold replica = node.hold("a", lock -> lock.every(yearly));
        replica.setResult(WorkResult.of(WorkResult.Outcome.SUCCEEDED));
        replica.release();
        for (int i = 0; i < 2; i++) {
            assertFalse(job.run(hold -> {}));
            node.lose("a");
            assertTrue(job.run(hold -> {}));
        }
    }

    @Test
    void holdAppliesOptions(LockdNode node, LockdClient client) throws Exception {
        node.hold("a", NamedLock::shared);
        assertTrue(client.getLock("a").tryAcquire().isEmpty());
        assertTrue(client.getLock("a").shared().tryAcquire().isPresent());
    }

    @Test
    void loseEndsOnlyTheNamedHoldsOfTheCodeUnderTest(LockdNode node, LockdClient client) throws Exception {
        Hold first = client.getLock("a").shared().acquire();
        Hold second = node.clientBuilder().build().getLock("a").shared().acquire();
        Hold unrelated = client.getLock("b").acquire();
        Hold own = node.hold("a", NamedLock::shared);
        node.lose("a");
        assertLost(Reason.BROKEN, first);
        assertLost(Reason.BROKEN, second);
        assertTrue(unrelated.isHeld());
        own.release();
        node.hold("a"); // fails unless the node has freed the lock
    }

    @Test
    void loseWaitsForTheHoldAndInterruptsItsTask(LockdNode node, LockdClient client) throws Exception {
        FutureTask<Void> lose = new FutureTask<>(() -> node.lose("a"), null);
        TestThreads.factory().newThread(lose).start();
        LockLostException loss = assertThrows(LockLostException.class,
                () -> client.getLock("a").withLock(hold -> new CountDownLatch(1).await()));
        lose.get();
        assertEquals("the test called lose()", loss.breakInfo().orElseThrow().reason());
        assertEquals(EndReason.BROKEN, node.hold("a").previous().endReason());
    }

    @Test
    void loseSparesTheNextHolder(LockdNode node, LockdClient client) throws Exception {
        client.getLock("a").acquire();
        CompletableFuture<Hold> next = client.getLock("a").acquireAsync();
        node.lose("a");
        assertTrue(next.get().isHeld());
    }

    @Test
    void loseEndsALease(LockdNode node, LockdClient client) throws Exception {
        Lease lease = client.getLock("a").lease(HOUR);
        node.lose("a");
        assertLost(Reason.BROKEN, lease);
        node.hold("a");
    }

    @Test
    void loseEndsAMinimumHold(LockdNode node, LockdClient client) throws Exception {
        client.getLock("a").minHold(HOUR).acquire().release();
        node.lose("a");
        assertTrue(client.getLock("a").tryAcquire().isPresent());
    }

    @Test
    void loseLetsAFinishedJobRunAgain(LockdNode node, LockdClient client) {
        RunOnce job = client.runOnce("a", HOUR);
        assertTrue(job.run(hold -> {}));
        assertFalse(job.run(hold -> {}));
        node.lose("a");
        assertTrue(job.run(hold -> {}));
    }

    @Test
    void loseFailsIfTheCodeUnderTestHasNoHold(LockdNode node, LockdClient client) throws Exception {
        node.hold("a");
        client.getLock("b").acquire();
        String message = assertThrows(AssertionError.class, () -> node.lose("a", Duration.ZERO)).getMessage();
        assertTrue(message.startsWith("the code under test did not hold \"a\""), message);
        assertTrue(message.endsWith("locks in use: [a, b]"), message);
    }

    @Test
    void losePreservesAnInterrupt(LockdNode node) {
        Thread.currentThread().interrupt();
        assertThrows(IllegalStateException.class, () -> node.lose("a"));
        assertTrue(Thread.interrupted());
    }

    @Test
    void holdsOutlastAShortOutage(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Duration.ofMinutes(5)).build();
        Hold hold = client.getLock("a").acquire();
        node.disconnect();
        CompletableFuture<Hold> pending = client.getLock("b").acquireAsync();
        node.hold("b").release(); // fails if the request has reached the node
        assertFalse(pending.isDone());
        node.reconnect();
        assertTrue(pending.get().isHeld());
        hold.release();
    }

    @Test
    void requestsTimeOutDuringAnOutage(LockdNode node) {
        node.disconnect();
        LockdClient client = node.clientBuilder().timeout(Duration.ofMillis(100)).build();
        assertThrows(UnavailableException.class, () -> client.inspect("a"));
    }

    @Test
    void loseEndsTheSessionDuringAnOutage(LockdNode node, LockdClient client) throws Exception {
        Hold hold = client.getLock("a").acquire();
        Hold sameSession = client.getLock("b").acquire();
        Hold otherSession = node.clientBuilder().ttl(Duration.ofMinutes(5)).build().getLock("c").acquire();
        node.disconnect();
        node.lose("a");
        assertLost(Reason.EXPIRED, hold);
        assertLost(Reason.EXPIRED, sameSession);
        assertTrue(otherSession.isHeld());
        node.hold("a").release();
        node.reconnect();
        assertNotEquals(sameSession.token(), client.getLock("b").acquire().token());
    }

    @Test
    void closeEndsClientsWithoutWaitingForTheirTasks(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().timeout(HOUR).build();
        CompletableFuture<Hold> started = new CompletableFuture<>();
        Semaphore proceed = new Semaphore(0);
        FutureTask<LockLostException> job = new FutureTask<>(() -> assertThrows(LockLostException.class,
                () -> client.getLock("a").withLock(hold -> {
                    started.complete(hold);
                    proceed.acquireUninterruptibly();
                })));
        TestThreads.factory().newThread(job).start();
        Hold hold = started.get();
        node.disconnect();
        node.close();
        assertLost(Reason.CLOSED, hold);
        proceed.release();
        assertEquals(Reason.CLOSED, job.get().reason());
        assertThrows(ClientClosedException.class, () -> client.inspect("a"));
        assertThrows(IllegalStateException.class, () -> node.hold("a"));
    }

    private static void assertLost(Reason reason, Hold hold) {
        assertEquals(reason, assertThrows(LockLostException.class, hold::check).reason());
    }
}
