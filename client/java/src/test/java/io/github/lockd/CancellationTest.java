package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests that interrupts, timeouts and canceled futures leak no lock and harm no other caller. */
@ExtendWith(LockdExtension.class)
class CancellationTest {
    @Test
    void everyWayToGiveUpLeavesTheQueue(LockdNode node, LockdClient client) throws Exception {
        NamedLock lock = client.getLock("a");
        List<Supplier<CompletableFuture<?>>> requests = List.of(
                lock::acquireAsync,
                () -> lock.leaseAsync(Fixtures.LONG),
                () -> lock.acquireAsync().thenApply(Hold::token).exceptionally(error -> 0L),
                () -> lock.withLockAsync(CompletableFuture::completedFuture),
                client.getElection("a")::campaignAsync);
        List<Consumer<CompletableFuture<?>>> ways = List.of(
                future -> future.cancel(true),
                future -> future.orTimeout(1, TimeUnit.MILLISECONDS),
                future -> future.completeOnTimeout(null, 1, TimeUnit.MILLISECONDS));
        Hold blocker = node.hold("a");
        for (Supplier<CompletableFuture<?>> request : requests) {
            for (Consumer<CompletableFuture<?>> giveUp : ways) {
                CompletableFuture<?> future = request.get();
                Fixtures.awaitLock(node, "a", 1, 1);
                giveUp.accept(future);
                Fixtures.awaitLock(node, "a", 1, 0);
            }
        }
        Fixtures.Background<Hold> waiter = Fixtures.Background.start(lock::acquire);
        Fixtures.awaitLock(node, "a", 1, 1);
        waiter.interrupt();
        Fixtures.failure(InterruptedException.class, waiter);
        Fixtures.awaitLock(node, "a", 1, 0);
        blocker.close();
        assertTrue(Fixtures.isFree(node, "a"));
    }

    @Test
    void timeoutInAnOutageUndoesTheGrant(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.SHORT).build()) {
            Hold blocker = node.hold("a");
            Future<Hold> waiter = client.getLock("a").minHold(Fixtures.LONG).maxWait(Fixtures.SHORT).acquireAsync();
            Fixtures.await(() -> waiter.isDone() || !node.otherClient().inspect("a").get().waiters().isEmpty());
            node.disconnect();
            blocker.close();
            Fixtures.failure(LockdException.class, waiter);
            node.reconnect();
            Fixtures.awaitLock(node, "a", 0, 0);
        }
    }

    @Test
    void canceledStageStillReceivesItsHold(LockdClient client) throws Exception {
        CompletableFuture<Runnable> scheduled = new CompletableFuture<>();
        CompletableFuture<Void> stage =
                client.getLock("a").acquireAsync().thenAcceptAsync(Hold::close, scheduled::complete);
        Runnable function = scheduled.get();
        assertTrue(stage.cancel(true));
        function.run();
        assertTrue(client.getLock("a").tryAcquire().isPresent());
    }

    @Test
    void requestIsWithdrawnBeforeTheHandlersOfATimeout(LockdNode node, LockdClient client) throws Exception {
        node.hold("a");
        CompletableFuture<Optional<Hold>> stage = client.getLock("a").acquireAsync().thenApply(Optional::of);
        Fixtures.awaitLock(node, "a", 1, 1);
        CompletableFuture<Throwable> handled = stage.handle((hold, error) -> {
            assertDoesNotThrow(() -> Fixtures.awaitLock(node, "a", 1, 0));
            return error;
        });
        stage.completeExceptionally(new TimeoutException());
        assertInstanceOf(TimeoutException.class, handled.get());
    }

    @Test
    void interruptedTakeoverLeavesNoLeaseWithoutAnOwner(LockdNode node, LockdClient client) throws Exception {
        for (int i = 0; i < 30; i++) {
            LeaseRef ref = client.getLock("a").lease(Fixtures.LONG).ref();
            Fixtures.Background<Lease> takeover = Fixtures.Background.start(() -> client.takeLease(ref, Fixtures.LONG));
            LockSupport.parkNanos(20_000L * i);
            takeover.interrupt();
            try {
                takeover.get().close();
            } catch (ExecutionException interrupted) {
                try {
                    node.otherClient().releaseLease(ref);
                } catch (LockLostException takenOver) {
                    Fixtures.awaitLock(node, "a", 0, 0);
                }
            }
        }
        assertTrue(Fixtures.isFree(node, "a"));
    }

    /** Other JVM languages throw checked exceptions from any function. */
    @Test
    void checkedExceptionOfAsynchronousWorkReleasesTheLock(LockdNode node, LockdClient client) throws Exception {
        Fixtures.failure(IOException.class, client.getLock("a").withLockAsync(hold -> sneak(new IOException())));
        assertTrue(Fixtures.isFree(node, "a"));
    }

    @SuppressWarnings("unchecked")
    private static <E extends Exception> CompletionStage<Void> sneak(Exception exception) throws E {
        throw (E) exception;
    }

    @Test
    void canceledWorkKeepsItsLockUntilItEnds(LockdNode node, LockdClient client) throws Exception {
        CompletableFuture<Hold> started = new CompletableFuture<>();
        CompletableFuture<Void> work = new CompletableFuture<>();
        Future<Void> future = client.getLock("a").withLockAsync(hold -> {
            started.complete(hold);
            return work;
        });
        long token = started.get().token();
        future.cancel(true);
        assertEquals(TokenStatus.VALID, client.checkToken("a", token));
        work.complete(null);
        Fixtures.awaitLock(node, "a", 0, 0);
    }

    @Test
    void releaseWorksOnAnInterruptedThread(LockdNode node, LockdClient client) throws Exception {
        Hold hold = client.getLock("a").acquire();
        Lease lease = client.getLock("b").lease(Fixtures.LONG);
        Thread.currentThread().interrupt();
        hold.release();
        lease.release();
        assertTrue(Thread.interrupted());
        assertTrue(Fixtures.isFree(node, "a") && Fixtures.isFree(node, "b"));

        Thread.currentThread().interrupt();
        assertThrows(InterruptedException.class, client.getLock("a")::acquire);
        assertFalse(Thread.interrupted());
    }

    /** A thread that did its own I/O would close the socket when it is interrupted. */
    @Test
    void interruptsDoNotAffectOtherCallers(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).build();
                Hold unrelated = client.getLock("unrelated").acquire()) {
            List<Fixtures.Background<Void>> callers = new ArrayList<>();
            for (int i = 0; i < 200; i++) {
                NamedLock lock = client.getLock("lock" + i % 20);
                callers.add(Fixtures.Background.start(() -> {
                    while (true) {
                        lock.withLock(hold -> {});
                    }
                }));
            }
            client.getLock("lock0").withLock(hold -> {});
            callers.forEach(Fixtures.Background::interrupt);
            callers.forEach(caller -> Fixtures.failure(InterruptedException.class, caller));
            Fixtures.await(() -> client.list("lock").stream().allMatch(l -> l.holderCount() + l.waiterCount() == 0));
            assertTrue(unrelated.isHeld());
        }
    }

    /** More requests than the session's window has room for are canceled while none is answered. */
    @Test
    void fullWindowLeavesRoomToCancel(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build()) {
            client.getLock("opens the session").acquire().close();
            List<CompletableFuture<Void>> requests = IntStream.range(0, 1500)
                    .mapToObj(i -> client.getLock("lock" + i).acquireAsync().thenAccept(Hold::close)).toList();
            node.disconnect();
            requests.forEach(request -> request.cancel(true));
            node.reconnect();
            client.getLock("follows the cancellations").acquire().close();
            Fixtures.await(() -> client.list("lock").stream().allMatch(lock -> lock.holderCount() == 0));
        }
    }
}
