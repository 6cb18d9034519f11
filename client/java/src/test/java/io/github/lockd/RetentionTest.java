package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import java.lang.ref.WeakReference;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.parallel.Isolated;

/** Runs alone, because a full collection stops the other tests, for seconds on a busy machine. */
@Isolated
@ExtendWith(LockdExtension.class)
class RetentionTest {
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
