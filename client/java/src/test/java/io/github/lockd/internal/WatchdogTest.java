package io.github.lockd.internal;

import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.Hold;
import io.github.lockd.LockLostException;
import io.github.lockd.LockdClient;
import io.github.lockd.testing.LockdExtension;
import java.lang.ref.WeakReference;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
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

    @Test
    void canceledListenersAreNotRetained(LockdClient client) throws InterruptedException {
        try (Hold hold = client.getLock("a").acquire()) {
            CompletableFuture<?> loss = hold.onLoss();
            CompletableFuture<?> breaking = hold.onBreak();
            List<WeakReference<?>> references = List.of(new WeakReference<>(loss), new WeakReference<>(breaking));
            loss.cancel(false);
            breaking.cancel(false);
            loss = null;
            breaking = null;
            while (references.stream().anyMatch(reference -> reference.get() != null)) {
                System.gc();
                Thread.sleep(100);
            }
            assertTrue(hold.isHeld());
        }
    }
}
