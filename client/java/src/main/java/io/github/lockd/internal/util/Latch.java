package io.github.lockd.internal.util;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/**
 * Lets the application's threads wait for a future. They must not call its {@code get} or {@code
 * join}: a worker of the common pool would run other tasks meanwhile, which would then count as the
 * owner of its locks and could consume its interrupt.
 */
public final class Latch {
    private final CountDownLatch done = new CountDownLatch(1);

    /** Creates a latch that opens when the future completes. */
    public Latch(CompletableFuture<?> future) {
        future.whenComplete((value, error) -> done.countDown());
    }

    /** Waits for at most {@code timeout} nanoseconds, and returns whether the latch is open. */
    public boolean await(long timeout) throws InterruptedException {
        return done.await(timeout, TimeUnit.NANOSECONDS);
    }

    /** Works like {@link #await}, but preserves an interrupt instead of ending the wait. */
    public void awaitUninterruptibly(long timeout) {
        long start = System.nanoTime();
        boolean interrupted = false;
        while (true) {
            try {
                await(timeout - (System.nanoTime() - start));
                break;
            } catch (InterruptedException e) {
                interrupted = true;
            }
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }
}
