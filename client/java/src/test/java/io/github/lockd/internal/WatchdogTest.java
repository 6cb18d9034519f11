package io.github.lockd.internal;

import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.Hold;
import io.github.lockd.LockLostException;
import io.github.lockd.LockdClient;
import io.github.lockd.NotAcquiredException;
import io.github.lockd.UnavailableException;
import io.github.lockd.internal.util.Threads;
import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(LockdExtension.class)
class WatchdogTest {
    /** A lack of memory or threads can keep the end of a hold from reaching its listeners. */
    @Test
    void interruptsATaskWhoseNotificationWasLost(LockdClient client) {
        LockLostException loss = assertThrows(LockLostException.class, () -> client.getLock("a").withLock(hold -> {
            ((AbstractHold) hold).ended.future.complete(End.GONE);
            new CountDownLatch(1).await();
        }));
        assertInstanceOf(InterruptedException.class, loss.getSuppressed()[0]);
    }

    /** A task that fills the heap leaves no memory for its release. */
    @Test
    void releasesTheHoldOfATaskThatHasLeft(LockdNode node, LockdClient client) throws Exception {
        SessionHold hold = (SessionHold) client.getLock("a").acquire();
        CompletableFuture.runAsync(() -> Interrupter.start(hold).hasLeft = true, Threads::spawn).get();
        assertTrue(node.hold("a", lock -> lock.maxWait(Duration.ofSeconds(30))).token() > hold.token());
    }

    @Test
    void internalErrorFreesNoLockBeforeItsDeadline(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Duration.ofMinutes(10)).build()) {
            SessionHold hold = (SessionHold) client.getLock("a").acquire();
            Future<Hold> waiter = client.getLock("a").acquireAsync();
            hold.engine.loop.execute(() -> {
                throw new OutOfMemoryError("thrown by a test");
            });
            Throwable failure = assertThrows(ExecutionException.class, waiter::get).getCause();
            assertInstanceOf(UnavailableException.class, failure);
            hold.onLoss().get();
            // The wait exceeds the margin.
            assertThrows(NotAcquiredException.class, () -> node.hold("a", lock -> lock.maxWait(Duration.ofSeconds(2))));
            hold.close();
            node.hold("a", lock -> lock.maxWait(Duration.ofSeconds(30)));
        }
    }

    /** The end of the connection that carries CloseOnDisconnect would free the lock. */
    @Test
    void reconnectionAfterAShutdownFreesNoLock(LockdNode node) throws Exception {
        LockdClient direct = node.otherClient(); // the node would ignore a disconnect of its proxy
        SessionHold hold = (SessionHold) direct.getLock("a").acquire();
        direct.shutdown(Duration.ZERO);
        hold.engine.loop.execute(hold.engine.transport::reconnect);
        assertThrows(NotAcquiredException.class, node.client().getLock("a").maxWait(Duration.ofSeconds(2))::acquire);
        hold.close();
        node.client().getLock("a").acquire();
    }
}
