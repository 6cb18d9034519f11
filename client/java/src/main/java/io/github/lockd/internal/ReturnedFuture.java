package io.github.lockd.internal;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * Replaces the future that the function of {@code callWithLock} has returned. Canceling or
 * completing it reaches the original. A timeout does not, because the work still needs the lock.
 */
final class ReturnedFuture<T> extends CompletableFuture<T> {
    private final CompletableFuture<T> original;

    ReturnedFuture(CompletableFuture<T> original) {
        this.original = original.toCompletableFuture(); // a minimal stage cannot be completed
    }

    /** Completes only this future. */
    void deliver(T value, Throwable error) {
        if (error == null) {
            super.complete(value);
        } else {
            super.completeExceptionally(error);
        }
    }

    @Override
    public boolean cancel(boolean mayInterruptIfRunning) {
        return original.cancel(mayInterruptIfRunning) | super.cancel(mayInterruptIfRunning);
    }

    @Override
    public boolean complete(T value) {
        return original.complete(value) | super.complete(value);
    }

    @Override
    public boolean completeExceptionally(Throwable error) {
        return original.completeExceptionally(error) | super.completeExceptionally(error);
    }

    @Override
    public CompletableFuture<T> orTimeout(long timeout, TimeUnit unit) {
        copy().orTimeout(timeout, unit).whenComplete(this::deliver);
        return this;
    }

    @Override
    public CompletableFuture<T> completeOnTimeout(T value, long timeout, TimeUnit unit) {
        copy().completeOnTimeout(value, timeout, unit).whenComplete(this::deliver);
        return this;
    }
}
