package io.github.lockd.internal.net;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Threads;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;

/**
 * A value whose source can block forever, such as DNS or a file server. At most one load runs at a
 * time, and the previous value stands in for a load that fails or is slow.
 */
final class Refreshed<T> {
    private static final long PATIENCE = 200 * Clock.MILLISECOND;

    private final Callable<T> loader;
    private final AtomicReference<CompletableFuture<T>> loading = new AtomicReference<>();
    private volatile T previous;

    /** Creates a value. {@code initial} is null if there is none before the first load. */
    Refreshed(T initial, Callable<T> loader) {
        this.previous = initial;
        this.loader = loader;
    }

    boolean hasValue() {
        return previous != null;
    }

    /**
     * Loads the value. Without a previous one, it waits for at most {@code timeout} nanoseconds.
     */
    T get(long timeout) throws ExecutionException, TimeoutException, InterruptedException {
        return getLatest(previous == null ? timeout : PATIENCE);
    }

    /** Loads the value, and waits for up to {@code timeout} even if there is a previous one. */
    T getLatest(long timeout) throws ExecutionException, TimeoutException, InterruptedException {
        CompletableFuture<T> load = startOrJoin();
        try {
            return load.get(timeout, TimeUnit.NANOSECONDS);
        } catch (ExecutionException | TimeoutException e) {
            if (previous == null) {
                throw e;
            }
            return previous;
        }
    }

    private CompletableFuture<T> startOrJoin() {
        CompletableFuture<T> started = new CompletableFuture<>();
        CompletableFuture<T> load = loading.updateAndGet(last -> last == null || last.isDone() ? started : last);
        if (load == started) {
            Threads.spawnUrgently(() -> {
                try {
                    previous = loader.call();
                    started.complete(previous);
                } catch (Exception | Error e) {
                    started.completeExceptionally(e);
                }
            });
        }
        return load;
    }
}
