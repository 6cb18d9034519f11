package io.github.lockd.internal;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiConsumer;
import java.util.function.BiFunction;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * A future that withdraws its request if the application completes or cancels it, or any stage that
 * depends on it.
 *
 * <p>A plain future skips the function of a stage that is already canceled, and a hold would then
 * have no owner. The common stages are therefore returned as copies, so that their function runs
 * whenever the request has succeeded.
 */
final class RequestFuture<T> extends CompletableFuture<T> {
    /** The future of the request itself. */
    private final RequestFuture<?> root;
    private final Runnable withdraw;
    /** Runs on a thread that is about to wait for the future without a timeout. */
    private final Runnable beforeWait;
    /** Set in the root by whichever comes first, the delivery or a withdrawal. */
    private final AtomicBoolean isDecided = new AtomicBoolean();
    private volatile boolean isReceived;

    /**
     * Creates a future. {@code withdraw} must be idempotent, and must undo a result that exists.
     */
    RequestFuture(Runnable withdraw, Runnable beforeWait) {
        this(withdraw, beforeWait, null);
    }

    private RequestFuture(Runnable withdraw, Runnable beforeWait, RequestFuture<?> root) {
        this.beforeWait = beforeWait;
        this.withdraw = withdraw;
        this.root = root == null ? this : root;
    }

    /** Completes the future with the request's value or error, unless the request was withdrawn. */
    void deliver(T value, Throwable error) {
        if (isDecided.getAndSet(true)) {
            return;
        }
        if (getNumberOfDependents() > 0) {
            isReceived = true;
        }
        if (error == null) {
            super.complete(value);
        } else {
            super.completeExceptionally(error);
        }
    }

    /** Returns whether the value has been read, or a stage depends on it. */
    boolean isReceived() {
        return isReceived;
    }

    private <U> U receive(U value) {
        isReceived = true;
        return value;
    }

    @Override
    public T get() throws InterruptedException, ExecutionException {
        beforeWait.run();
        return receive(super.get());
    }

    @Override
    public T get(long timeout, TimeUnit unit) throws InterruptedException, ExecutionException, TimeoutException {
        return receive(super.get(timeout, unit));
    }

    @Override
    public T join() {
        beforeWait.run();
        return receive(super.join());
    }

    @Override
    public T getNow(T valueIfAbsent) {
        return isDone() ? join() : valueIfAbsent;
    }

    /** The stages of other futures call this method before they read the value directly. */
    @Override
    public CompletableFuture<T> toCompletableFuture() {
        return receive(this);
    }

    @Override
    public <U> CompletableFuture<U> newIncompleteFuture() {
        isReceived = true;
        return new RequestFuture<>(withdraw, beforeWait, root);
    }

    @Override
    public boolean complete(T value) {
        return giveUp(() -> super.complete(value));
    }

    @Override
    public boolean completeExceptionally(Throwable error) {
        return giveUp(() -> super.completeExceptionally(error));
    }

    @Override
    public boolean cancel(boolean mayInterruptIfRunning) {
        return giveUp(() -> super.cancel(mayInterruptIfRunning));
    }

    /** Withdraws the request before the completion, which runs the application's handlers. */
    private boolean giveUp(BooleanSupplier completion) {
        boolean wasPending = !isDone();
        boolean precedesDelivery = wasPending && !root.isDecided.getAndSet(true);
        if (precedesDelivery) {
            withdraw.run();
        }
        boolean isCompleted = completion.getAsBoolean();
        if (precedesDelivery) {
            root.cancel(false);
        } else if (wasPending && isCompleted && this == root) {
            withdraw.run(); // the delivery had started, but has lost
        }
        return isCompleted;
    }

    @Override
    public <U> CompletableFuture<U> thenApply(Function<? super T, ? extends U> fn) {
        return super.<U>thenApply(fn).copy();
    }

    @Override
    public <U> CompletableFuture<U> thenApplyAsync(Function<? super T, ? extends U> fn) {
        return super.<U>thenApplyAsync(fn).copy();
    }

    @Override
    public <U> CompletableFuture<U> thenApplyAsync(Function<? super T, ? extends U> fn, Executor executor) {
        return super.<U>thenApplyAsync(fn, executor).copy();
    }

    @Override
    public CompletableFuture<Void> thenAccept(Consumer<? super T> fn) {
        return super.thenAccept(fn).copy();
    }

    @Override
    public CompletableFuture<Void> thenAcceptAsync(Consumer<? super T> fn) {
        return super.thenAcceptAsync(fn).copy();
    }

    @Override
    public CompletableFuture<Void> thenAcceptAsync(Consumer<? super T> fn, Executor executor) {
        return super.thenAcceptAsync(fn, executor).copy();
    }

    @Override
    public <U> CompletableFuture<U> thenCompose(Function<? super T, ? extends CompletionStage<U>> fn) {
        return super.<U>thenCompose(fn).copy();
    }

    @Override
    public <U> CompletableFuture<U> thenComposeAsync(Function<? super T, ? extends CompletionStage<U>> fn) {
        return super.<U>thenComposeAsync(fn).copy();
    }

    @Override
    public <U> CompletableFuture<U> thenComposeAsync(Function<? super T, ? extends CompletionStage<U>> fn,
            Executor executor) {
        return super.<U>thenComposeAsync(fn, executor).copy();
    }

    @Override
    public CompletableFuture<T> whenComplete(BiConsumer<? super T, ? super Throwable> fn) {
        return super.whenComplete(fn).copy();
    }

    @Override
    public CompletableFuture<T> whenCompleteAsync(BiConsumer<? super T, ? super Throwable> fn) {
        return super.whenCompleteAsync(fn).copy();
    }

    @Override
    public CompletableFuture<T> whenCompleteAsync(BiConsumer<? super T, ? super Throwable> fn, Executor executor) {
        return super.whenCompleteAsync(fn, executor).copy();
    }

    @Override
    public <U> CompletableFuture<U> handle(BiFunction<? super T, Throwable, ? extends U> fn) {
        return super.<U>handle(fn).copy();
    }

    @Override
    public <U> CompletableFuture<U> handleAsync(BiFunction<? super T, Throwable, ? extends U> fn) {
        return super.<U>handleAsync(fn).copy();
    }

    @Override
    public <U> CompletableFuture<U> handleAsync(BiFunction<? super T, Throwable, ? extends U> fn, Executor executor) {
        return super.<U>handleAsync(fn, executor).copy();
    }
}
