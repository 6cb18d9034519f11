package io.github.lockd.internal.util;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Waits for futures. */
public final class Futures {
    private Futures() {}

    /** Waits for at most {@code timeout} nanoseconds, and returns whether the future is done. */
    public static boolean await(Future<?> future, long timeout) throws InterruptedException {
        try {
            future.get(timeout, TimeUnit.NANOSECONDS);
            return true;
        } catch (ExecutionException | CancellationException | TimeoutException e) {
            return future.isDone();
        }
    }

    /** Works like {@link #await}, but preserves an interrupt instead of ending the wait. */
    public static boolean awaitUninterruptibly(Future<?> future, long timeout) {
        long start = System.nanoTime();
        boolean interrupted = false;
        try {
            while (true) {
                try {
                    return await(future, timeout - (System.nanoTime() - start));
                } catch (InterruptedException e) {
                    interrupted = true;
                }
            }
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Returns the exception that a {@link CompletionException} wraps, or else the argument. */
    public static Throwable unwrap(Throwable error) {
        return error instanceof CompletionException && error.getCause() != null ? error.getCause() : error;
    }
}
