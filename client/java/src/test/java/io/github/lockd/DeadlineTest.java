package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeFalse;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests the caller's deadline. The clients' own timeouts outlast a test. */
@ExtendWith(LockdExtension.class)
class DeadlineTest {
    private LockdClient client;

    @BeforeEach
    void connect(LockdNode node) throws Exception {
        client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
        client.getLock("session").withLock(hold -> assertTrue(hold.timeLeft().isEmpty()));
    }

    private static Instant soon() {
        return Instant.now().plus(Fixtures.SHORT);
    }

    /**
     * Checks the error of a wait that ends at its deadline. A client must report a silent node as
     * unavailable instead of busy, so another client measures whether the node has stalled.
     */
    private static void assertBusy(LockdNode node, Callable<Throwable> wait) throws Exception {
        CountDownLatch ended = new CountDownLatch(1);
        Future<Long> silence = Fixtures.Background.start(() -> {
            long longest = 0;
            for (boolean isLast = false; !isLast;) {
                long start = System.nanoTime();
                isLast = ended.await(20, TimeUnit.MILLISECONDS);
                node.otherClient().inspect("b");
                longest = Math.max(longest, System.nanoTime() - start);
            }
            return TimeUnit.NANOSECONDS.toMillis(longest);
        });
        Throwable error;
        try {
            error = wait.call();
        } finally {
            ended.countDown();
        }
        assertFalse(Thread.interrupted());
        long millis = silence.get();
        assumeFalse(error instanceof UnavailableException && millis >= 500, "the node stalled for " + millis + " ms");
        assertInstanceOf(NotAcquiredException.class, error);
    }

    @Test
    void workIsInterruptedAndKeepsItsLock(LockdNode node) throws Exception {
        NamedLock lock = client.getLock("a").lockDelay(Duration.ofMinutes(1)).deadline(soon());
        assertThrows(DeadlineExceededException.class, () -> lock.withLock(hold -> {
            InterruptedException stop = assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
            assertEquals(Optional.of(Duration.ZERO), hold.timeLeft());
            assertThrows(DeadlineExceededException.class, hold::check);
            assertTrue(hold.isHeld());
            Fixtures.Background.start(Executors.callable(() -> Fixtures.assertKept(node, "a"))).get();
            throw stop;
        }));
        assertFalse(Thread.interrupted());
        assertEquals(WorkResult.Outcome.INTERRUPTED, Fixtures.previousOutcome(node, "a"));
    }

    @Test
    void lossAfterTheDeadlineInterruptsAgain(LockdNode node) {
        assertThrows(LockLostException.class, () -> client.getLock("a").deadline(soon()).withLock(hold -> {
            assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
            Fixtures.Background.start(Executors.callable(() -> node.lose("a")));
            Fixtures.sleepUntilInterrupted();
        }));
    }

    @Test
    void nestedWaitInheritsTheDeadlineAndIsBusy(LockdNode node) throws Exception {
        node.hold("b");
        assertBusy(node, () -> assertThrows(LockdException.class,
                () -> client.getLock("a").deadline(soon()).withLock(hold -> client.getLock("b").acquire())));
        Fixtures.awaitLock(node, "b", 1, 0);
    }

    @Test
    void leaseOutlastsTheDeadlineOfItsTask() throws Exception {
        Lease lease = client.getLock("a").deadline(soon())
                .callWithLock(hold -> client.getLock("b").lease(Fixtures.LONG));
        assertTrue(lease.timeLeft().isEmpty());
    }

    @Test
    void handleDoesNotKeepTheDeadlineOfItsParent() throws Exception {
        client.getLock("a").deadline(soon()).withLock(outer -> {
            assertTrue(client.getLock("b").parent(outer).acquire().timeLeft().isEmpty());
            client.getLock("c").parent(outer).withLock(inner -> assertTrue(inner.timeLeft().isPresent()));
        });
    }

    @Test
    void inheritedDeadlineEndsWithItsTask() throws Exception {
        Hold blocker = client.getLock("b", "c").acquire();
        List<Future<?>> background = client.getLock("a").deadline(soon()).callWithLock(outer -> List.of(
                client.getLock("b").acquireAsync(),
                client.getLock("c").withLockAsync(hold -> CompletableFuture.completedFuture(hold.timeLeft()))));
        assertFalse(blocker.awaitEnd(Fixtures.SHORT.plusSeconds(1)));
        blocker.release();
        background.get(0).get();
        assertEquals(Optional.empty(), background.get(1).get());
    }

    @Test
    void asyncWaitInheritsTheDeadlineOfARunningTask(LockdNode node) throws Exception {
        node.hold("b");
        assertBusy(node, () -> client.getLock("a").deadline(soon())
                .callWithLock(hold -> client.getLock("b").acquireAsync().handle((granted, error) -> error).join()));
    }

    @Test
    void futureKeepsTheEnclosingLocksPastItsDeadline(LockdNode node) throws Exception {
        CompletableFuture<Void> work = new CompletableFuture<>();
        CompletableFuture<Hold> started = new CompletableFuture<>();
        Future<Void> call = client.getLock("a").withLockAsync(
                outer -> client.getLock("b").deadline(soon()).withLockAsync(inner -> {
                    started.complete(inner);
                    return work;
                }));
        assertFalse(started.get().awaitEnd(Fixtures.SHORT.plusSeconds(1)));
        assertEquals(Optional.of(Duration.ZERO), started.get().timeLeft());
        List.of("a", "b").forEach(name -> Fixtures.assertKept(node, name));
        work.complete(null);
        call.get();
    }

    @Test
    void nestedFutureIsBusyAtTheDeadline(LockdNode node) throws Exception {
        node.hold("b");
        assertBusy(node, () -> Fixtures.failure(LockdException.class, client.getLock("a").deadline(soon())
                .withLockAsync(outer -> client.getLock("b")
                        .withLockAsync(inner -> CompletableFuture.completedFuture(null)))));
    }

    @Test
    void passedDeadlineIsNotBusy() {
        assertThrows(UnavailableException.class, client.getLock("a").deadline(Instant.MIN)::acquire);
        assertThrows(UnavailableException.class, () -> client.runOnce("a", Fixtures.LONG).deadline(Instant.EPOCH)
                .run(Hold::check));
    }

    @Test
    void nestedCallsReturnInAnOutageAndReleaseAfterIt(LockdNode node) throws Exception {
        assertThrows(DeadlineExceededException.class, () -> client.getElection("a").deadline(soon()).lead(
                outer -> client.getLock("b").withLock(inner -> {
                    assertTrue(inner.timeLeft().isPresent());
                    node.disconnect();
                    Fixtures.sleepUntilInterrupted();
                })));
        assertFalse(Thread.interrupted());
        node.reconnect();
        assertTrue(client.getLock("a", "b").tryAcquire().isPresent());
    }

    @Test
    void deadlineLimitsEachKindOfRelease(LockdNode node) throws Exception {
        Hold handle = client.getLock("handle").deadline(soon()).acquire();
        Lease lease = client.getLock("lease").deadline(soon()).lease(Fixtures.LONG);
        FencedLock view = client.getLock("view").deadline(soon()).asLock();
        view.lock();
        try {
            // Unlike get, join ignores the interrupt at the view's deadline.
            client.getLock("future").deadline(soon()).withLockAsync(hold -> CompletableFuture.runAsync(
                    node::disconnect)).join();
        } finally {
            view.unlock();
        }
        handle.release();
        lease.release();
        node.reconnect();
        assertTrue(client.getLock("handle", "lease", "view", "future").tryAcquire().isPresent());
    }

    @Test
    void queuedRequestIsNotBusyInAnOutage(LockdNode node) throws Exception {
        node.hold("a");
        Future<Hold> waiter = client.getLock("a").deadline(soon()).acquireAsync();
        Fixtures.awaitLock(node, "a", 1, 1);
        node.disconnect();
        Fixtures.failure(UnavailableException.class, waiter);
    }
}
