package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.function.Executable;

/** Tests the requests that can never be granted, and the similar ones that can. */
@ExtendWith(LockdExtension.class)
class InvalidRequestTest {
    private static void assertAlreadyHeld(Executable request) {
        Throwable error = assertThrows(Exception.class, request);
        assertEquals(Optional.of(ErrorKind.INVALID), ErrorKind.of(error));
        assertTrue(error.getMessage().contains("already held"), error::getMessage);
    }

    @Test
    void taskCannotWaitForItsOwnLock(LockdClient client) throws Exception {
        NamedLock lock = client.getLock("a");
        lock.withLock(outer -> client.getLock("b").withLock(inner -> {
            assertAlreadyHeld(lock::acquire);
            assertTrue(lock.tryAcquire().isEmpty());
            assertAlreadyHeld(lock.parent(outer)::tryAcquire);
            assertAlreadyHeld(() -> lock.tryAcquire(Fixtures.LONG));
            assertAlreadyHeld(lock.shared()::acquire);
            assertAlreadyHeld(lock.parent(inner)::acquire);
            assertAlreadyHeld(lock.asLock()::lock);
            assertAlreadyHeld(client.getLock("c", "a")::acquire);
            assertAlreadyHeld(client.getElection("a")::campaign);
            assertAlreadyHeld(() -> lock.lease(Fixtures.LONG));
            assertAlreadyHeld(lock.acquireAsync()::get);
            assertAlreadyHeld(lock.withLockAsync(CompletableFuture::completedFuture).thenApply(Hold::token)::join);
        }));
        lock.shared().withLock(hold -> assertAlreadyHeld(lock::acquire));
        assertAlreadyHeld(lock.withLockAsync(
                hold -> CompletableFuture.completedFuture(lock.acquireAsync().join()))::get);
        lock.asLock().lock();
        assertAlreadyHeld(lock::acquire);
        lock.asLock().unlock();
    }

    @Test
    void taskCannotWaitForItsOwnSlots(LockdClient client) throws Exception {
        NamedLock slot = client.getSemaphore("a", 2);
        slot.withLock(first -> {
            assertAlreadyHeld(slot.slotCount(2)::acquire);
            assertTrue(slot.slotCount(2).tryAcquire().isEmpty());
            slot.withLock(second -> assertAlreadyHeld(slot::acquire));
        });
    }

    @Test
    void secondReadLockCannotWaitBehindAWriter(LockdNode node, LockdClient client) throws Exception {
        NamedLock reader = client.getLock("a").shared();
        reader.withLock(hold -> {
            node.otherClient().getLock("a").acquireAsync();
            Fixtures.awaitLock(node, "a", 1, 1);
            assertEquals(ErrorCode.DEADLOCK, assertThrows(RejectedException.class, reader::acquire).code());
        });
    }

    @Test
    void requestsThatCanBeGrantedStillQueue(LockdNode node, LockdClient client) throws Exception {
        NamedLock lock = client.getLock("a");
        lock.shared().withLock(outer -> lock.shared().withLock(Hold::check));
        Hold passedOn = lock.callWithLock(hold -> List.of(lock.acquireAsync())).get(0).get();
        Fixtures.Background.start(() -> {
            Fixtures.awaitLock(node, "a", 1, 1);
            return passedOn.releaseAsync();
        });
        lock.withLock(hold -> {
            hold.release();
            lock.withLock(Hold::check);
        });
    }

    @Test
    void reentryNeedsNoParentAndDropsNoValue(LockdClient client) throws Exception {
        NamedLock lock = client.getLock("a").value(Value.of("v")).reentrant();
        lock.withLock(outer -> {
            lock.withLock(inner -> assertEquals(outer.token(), inner.token()));
            assertThrows(IllegalArgumentException.class, lock.value(Value.of("other"))::acquire);
        });
    }

    @Test
    void viewAndTryHonorTheWait(LockdNode node, LockdClient client) throws Exception {
        Hold blocker = node.hold("a");
        NamedLock lock = client.getLock("a");
        assertThrows(NotAcquiredException.class, lock.maxWait(Duration.ofMillis(1)).asLock()::lock);
        Future<Optional<Hold>> waiter = Fixtures.Background.start(lock.maxWait(Fixtures.LONG)::tryAcquire);
        Fixtures.awaitLock(node, "a", 1, 1);
        blocker.release();
        assertTrue(waiter.get().isPresent());
    }

    @Test
    void onlyTheClientsArgumentErrorsHaveAKind(LockdClient client) {
        Throwable invalid = assertThrows(IllegalArgumentException.class, () -> client.getLock(""));
        assertEquals(Optional.of(ErrorKind.INVALID), ErrorKind.of(invalid));
        assertEquals(Optional.empty(), ErrorKind.of(new IllegalArgumentException()));
    }
}
