package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReadWriteLock;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests the views that implement the JDK's lock interfaces. */
@ExtendWith(LockdExtension.class)
class FencedLockTest {
    @Test
    void isReentrantAcrossViewsAndOwnedByAThread(LockdNode node, LockdClient client) throws Exception {
        FencedLock lock = client.getLock("a").asLock();
        lock.lock();
        long token = lock.token();
        assertTrue(client.getLock("a").asLock().tryLock());
        assertEquals(2, lock.getHoldCount());
        Fixtures.Background.start(() -> {
            assertFalse(lock.tryLock() || lock.tryLock(10, TimeUnit.MILLISECONDS) || lock.isHeldByCurrentThread());
            return assertThrows(IllegalMonitorStateException.class, lock::unlock);
        }).get();
        lock.unlock();
        assertEquals(TokenStatus.VALID, client.checkToken("a", token));
        lock.unlock();
        assertTrue(Fixtures.isFree(node, "a"));
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
    }

    /** A worker of the common pool that waits for a future runs its queued tasks meanwhile. */
    @Test
    void blockingCallRunsNoOtherTaskAsTheOwner(LockdClient client) throws Exception {
        FencedLock lock = client.getLock("a").asLock();
        AtomicInteger intruders = new AtomicInteger();
        CountDownLatch unlocked = new CountDownLatch(1);
        Runnable unrelated = () -> {
            if (lock.getHoldCount() > 0) {
                intruders.incrementAndGet();
            } else {
                assertDoesNotThrow(() -> unlocked.await()); // keeps other workers from taking all tasks
            }
        };
        CompletableFuture.runAsync(() -> {
            lock.lock();
            try {
                IntStream.range(0, 100).forEach(i -> CompletableFuture.runAsync(unrelated));
                assertDoesNotThrow(() -> lock.hold().setValue(Value.EMPTY));
                assertDoesNotThrow(() -> lock.hold().awaitEnd(Duration.ofMillis(1)));
            } finally {
                unlocked.countDown();
                lock.unlock();
            }
        }).get();
        assertEquals(0, intruders.get());
    }

    @Test
    void lockKeepsWaitingAndPreservesAnInterrupt(LockdNode node, LockdClient client) throws Exception {
        Hold blocker = node.hold("a");
        Lock lock = client.getLock("a").asLock();
        Fixtures.Background<Boolean> waiter = Fixtures.Background.start(() -> {
            lock.lock();
            lock.unlock();
            return Thread.currentThread().isInterrupted();
        });
        Fixtures.awaitLock(node, "a", 1, 1);
        waiter.interrupt();
        blocker.close();
        assertTrue(waiter.get());
        assertTrue(lock.tryLock(Long.MAX_VALUE, TimeUnit.DAYS));
        lock.unlock();
    }

    @Test
    void lossInterruptsTheOwnerAndIsNotMisuse(LockdNode node, LockdClient client) {
        FencedLock lock = client.getLock("a").asLock();
        lock.lock();
        lock.lock();
        CompletableFuture.runAsync(() -> node.lose("a"));
        assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
        assertFalse(lock.isHeldByCurrentThread());
        assertThrows(LockLostException.class, lock::lock);
        lock.unlock();
        assertThrows(LockLostException.class, lock::unlock);
        assertEquals(0, lock.getHoldCount());
        assertTrue(lock.tryLock());
        lock.unlock();
    }

    @Test
    void threadThatSkipsItsUnlockAfterALossCanLockAgain(LockdNode node, LockdClient client) throws Exception {
        FencedLock lock = client.getLock("a").asLock();
        for (int i = 0; i < 2; i++) {
            lock.lock();
            CompletableFuture<Void> lost = CompletableFuture.runAsync(() -> node.lose("a"));
            assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
            lost.get();
            assertFalse(lock.isHeldByCurrentThread());
        }
        assertThrows(LockLostException.class, () -> client.getLock("b").withLock(hold -> {
            CompletableFuture.runAsync(() -> node.lose("b"));
            Fixtures.sleepUntilInterrupted();
        }));
        assertFalse(Thread.interrupted());
        lock.lock();
        assertTrue(lock.isHeldByCurrentThread());
        lock.unlock();
        assertTrue(Fixtures.isFree(node, "a"));
        assertThrows(LockLostException.class, lock::unlock); // an enclosing section still learns of the loss
    }

    @Test
    void tryLockWinsAFreeLockAndThrowsInAnOutage(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
        Lock lock = client.getLock("a").asLock();
        assertTrue(lock.tryLock(1, TimeUnit.NANOSECONDS));
        lock.unlock();
        node.disconnect();
        assertThrows(UnavailableException.class, lock::tryLock);
        assertThrows(UnavailableException.class, () -> lock.tryLock(1, TimeUnit.MILLISECONDS));
    }

    @Test
    void unlockInAnOutageEndsTheOwnership(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Duration.ofSeconds(1)).build()) {
            FencedLock lock = client.getLock("a").asLock();
            lock.lock();
            node.disconnect();
            lock.unlock();
            assertEquals(0, lock.getHoldCount());
            node.reconnect();
            Fixtures.awaitLock(node, "a", 0, 0);
        }
    }

    @Test
    void readersShareAndCannotUpgrade(LockdNode node, LockdClient client) throws Exception {
        ReadWriteLock lock = client.getLock("a").asReadWriteLock();
        lock.readLock().lock();
        node.hold("a", NamedLock::shared).close();
        assertFalse(lock.writeLock().tryLock());
        assertThrows(IllegalMonitorStateException.class, lock.writeLock()::lock);
        assertThrows(IllegalMonitorStateException.class, lock.writeLock()::unlock);
        lock.readLock().unlock();
        assertTrue(Fixtures.isFree(node, "a"));
    }

    @Test
    void downgradeKeepsWritersOut(LockdNode node, LockdClient client) throws Exception {
        ReadWriteLock lock = client.getLock("a").asReadWriteLock();
        lock.writeLock().lock();
        lock.readLock().lock();
        lock.writeLock().unlock();
        assertThrows(NotAcquiredException.class, () -> node.hold("a"));
        lock.readLock().unlock();
        assertTrue(Fixtures.isFree(node, "a"));
    }
}
