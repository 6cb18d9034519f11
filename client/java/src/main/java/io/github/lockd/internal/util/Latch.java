package io.github.lockd.internal.util;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/**
 * Lets the application's threads wait for a future. They must not call its {@code get} or {@code
 * join}: a worker of the common pool would run other tasks meanwhile, which would then count as the
 * owner of its locks and could consume its interrupt.
 */
public final class Latch {
    private static final long POLL_INTERVAL = 10 * Clock.MILLISECOND;

    private final CountDownLatch done = new CountDownLatch(1);

    /** Creates a latch that opens when the future completes. */
    public Latch(CompletableFuture<?> future) {
        future.whenComplete((value, error) -> done.countDown());
    }

    /**
     * Waits for a condition that no event announces, until a time of the {@link Clock}. It
     * preserves an interrupt.
     */
    public static void poll(BooleanSupplier condition, long deadline) {
        Latch never = new Latch(new CompletableFuture<>());
        while (Clock.now() < deadline && !condition.getAsBoolean()) {
            never.awaitUninterruptibly(Math.min(POLL_INTERVAL, deadline - Clock.now()));
        }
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
