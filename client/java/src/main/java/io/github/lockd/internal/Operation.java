package io.github.lockd.internal;

import io.github.lockd.ClientClosedException;
import io.github.lockd.LockdException;
import io.github.lockd.RejectedException;
import io.github.lockd.UnavailableException;
import io.github.lockd.internal.net.Loop;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.util.Threads;
import io.github.lockd.internal.wire.Codes;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Predicate;
import java.util.function.Supplier;

/**
 * One call of the public API. Its result is decided exactly once, by the loop or by a caller that
 * gives up. The loser of that race undoes its part, so that no lock is left without an owner.
 */
abstract class Operation<T> {
    private static final int MAX_ACQUISITIONS = 100_000;

    final Engine engine;
    /** Names the operation in messages. */
    final Supplier<String> subject;
    /** Completes on the loop, so it must never reach the application. */
    final CompletableFuture<T> result = new CompletableFuture<>();
    final long createdAt = Clock.now();
    final Thread caller = Thread.currentThread();
    final Scope scope = Scope.current();
    /** Whether the caller waits for the result. It is set before the operation is submitted. */
    boolean isBlocking;

    private final String name;
    private final AtomicBoolean isAbandoned = new AtomicBoolean();
    private final List<Loop.Timer> timers = new ArrayList<>(0);
    private boolean hasBegun;
    private boolean isRunning;

    Operation(Engine engine, String verb, String name) {
        this.engine = engine;
        this.name = name;
        subject = () -> verb + " " + Text.quote(name);
    }

    /** Begins the work. It runs on the loop. */
    abstract void start();

    /** Undoes the work after the operation was aborted. It runs on the loop, at most once. */
    abstract void withdraw();

    /** Undoes a result that did not reach the application. Any thread may call it. */
    void discard(T value) {}

    /** Returns whether the operation goes on after its timeout, and while the client is closing. */
    boolean isRelease() {
        return false;
    }

    /** Returns whether the operation starts a hold. */
    boolean isAcquisition() {
        return false;
    }

    /** Returns whether running work needs the operation. {@code isUser} has an open hold. */
    boolean isNested(Predicate<Thread> isUser) {
        return scope.holds().anyMatch(hold -> hold.engine == engine) || isUser.test(caller);
    }

    /** Returns whether the operation cannot succeed while the current thread waits for it. */
    boolean waitsForCurrentThread() {
        return false;
    }

    /** Runs on a caller that will wait for the result, before the operation is submitted. */
    void onBlocking() {}

    /** Returns the caller's deadline, as a time of the {@link Clock}. It can only grow. */
    long deadline() {
        return scope.deadlines().deadline();
    }

    /** Returns the nanoseconds until the time limit or the deadline, counted from the call. */
    final long totalTime() {
        long deadline = deadline();
        return deadline == Clock.FOREVER ? timeLimit() : Math.min(timeLimit(), Math.max(0, deadline - createdAt));
    }

    final ClientClosedException closedError() {
        return new ClientClosedException(subject.get() + ": the client is closed");
    }

    /** Returns the nanoseconds after which the operation is aborted. */
    long timeLimit() {
        return engine.timeout;
    }

    LockdException timeoutError() {
        return engine.unavailable(subject.get(), totalTime());
    }

    /** Returns the exception that the caller receives for an error. */
    RuntimeException explain(RuntimeException error) {
        return error;
    }

    /** Hands the operation to the loop. It is idempotent. */
    final Operation<T> submit() {
        engine.operations.add(this);
        engine.loop.execute(this::begin);
        return this;
    }

    private void begin() {
        if (hasBegun || (result.isDone() && !isRelease())) {
            forgetIfDone();
            return;
        }
        hasBegun = true;
        if (!engine.lifecycle.admits(this)) {
            fail(closedError());
        } else if (totalTime() == 0) {
            fail(new UnavailableException(subject.get() + ": not sent because the deadline has passed"));
        } else if (isAcquisition() && engine.acquisitions >= MAX_ACQUISITIONS) {
            fail(new UnavailableException(subject.get() + ": this client is overloaded: it has " + MAX_ACQUISITIONS
                    + " pending requests"));
        } else {
            isRunning = true;
            engine.acquisitions += isAcquisition() ? 1 : 0;
            watchTotalTime();
            start();
        }
    }

    private void watchTotalTime() {
        long limit = totalTime();
        if (limit != Clock.FOREVER) {
            limitTo(limit, () -> {
                if (totalTime() > limit) {
                    watchTotalTime();
                } else {
                    abort(timeoutError());
                }
            });
        }
    }

    /** Runs an action if the operation lasts for {@code limit} nanoseconds. */
    final void limitTo(long limit, Runnable action) {
        timers.add(engine.loop.at(Clock.add(createdAt, limit), action));
    }

    /** Returns whether the operation has begun and not yet ended on the loop. */
    final boolean isRunning() {
        return isRunning;
    }

    final void succeed(T value) {
        finish();
        if (!result.complete(value)) {
            discard(value);
        }
        forgetIfDone();
    }

    /** Succeeds with a new hold. If the hold has already ended, it frees the lock and fails. */
    final void deliver(AbstractHold hold, Class<T> type) {
        End end = hold.end();
        if (end == null) {
            succeed(type.cast(hold));
        } else {
            hold.discard();
            fail(end.toException(name));
        }
    }

    final void fail(RuntimeException error) {
        finish();
        result.completeExceptionally(explain(error));
        forgetIfDone();
    }

    /** Fails the operation and withdraws it, unless it has ended. */
    final void abort(RuntimeException error) {
        if (isRunning) {
            fail(error);
            withdraw();
        }
    }

    /** Aborts the operation and returns true if {@code hold}, which may be null, has ended. */
    final boolean abortIfEnded(AbstractHold hold) {
        End end = hold == null ? null : hold.end();
        if (end != null) {
            abort(end.toException(hold.name()));
        }
        return end != null;
    }

    /** Ends the operation after an internal error, which may have lost any of its steps. */
    final void recover() {
        String problem = subject.get() + ": the client had an internal error";
        abort(new UnavailableException(problem));
        fail(new UnavailableException(problem));
    }

    private void forgetIfDone() {
        if (result.isDone() && !isRunning) {
            engine.operations.remove(this);
        }
    }

    private void finish() {
        engine.acquisitions -= isRunning && isAcquisition() ? 1 : 0;
        isRunning = false;
        timers.forEach(Loop.Timer::cancel);
    }

    /** Gives up on any thread, and returns false if the result has been decided. */
    private boolean cancel() {
        boolean isCanceled = result.cancel(false);
        if (isCanceled) {
            engine.loop.execute(() -> abort(new CancellationException()));
        }
        return isCanceled;
    }

    /** Gives up on any thread, and undoes the result if there is one. It is idempotent. */
    final void abandon() {
        if (!isAbandoned.getAndSet(true) && !cancel()) {
            result.thenAccept(this::discard);
        }
    }

    /** Submits the operation and waits. If an interrupt comes too late, it returns the result. */
    final T run() throws InterruptedException {
        // At the deadline, the operation's timeout is more informative than the task's interrupt.
        if (Thread.currentThread().isInterrupted() && !Clock.hasPassed(deadline())) {
            Thread.interrupted();
            throw new InterruptedException();
        }
        submitBlocking();
        try {
            new Latch(result).await(Clock.FOREVER);
        } catch (InterruptedException e) {
            if (!Clock.hasPassed(deadline()) && cancel()) {
                throw e;
            }
            Thread.currentThread().interrupt();
        }
        return join();
    }

    /** Submits the operation and waits, and preserves an interrupt. */
    final T runUninterruptibly() {
        submitBlocking();
        return join();
    }

    private void submitBlocking() {
        if (waitsForCurrentThread()) {
            throw selfWaitError();
        }
        isBlocking = true;
        onBlocking();
        submit();
    }
    /** Fails a submitted operation for whose future the current thread would wait forever. */
    final void rejectSelfWait() {
        if (!result.isDone() && waitsForCurrentThread()) {
            RejectedException error = selfWaitError();
            engine.loop.execute(() -> abort(error));
        }
    }

    private RejectedException selfWaitError() {
        return Codes.rejection(subject.get(), Codes.ALREADY_HELD, "the thread would wait for its own hold");
    }

    /** Waits for a submitted operation, and preserves an interrupt. */
    final T join() {
        if (!result.isDone()) {
            new Latch(result).awaitUninterruptibly(Clock.FOREVER);
        }
        try {
            return result.join();
        } catch (CompletionException e) {
            // The stack of the loop would not show which call has failed.
            throw (RuntimeException) e.getCause().fillInStackTrace();
        }
    }

    /** Returns the application's future for a submitted operation. It completes on a worker. */
    final CompletableFuture<T> toFuture() {
        RequestFuture<T> future = new RequestFuture<>(this::abandon, this::rejectSelfWait);
        result.whenComplete((value, error) -> Threads.spawn(() -> {
            future.deliver(value, error);
            if (isAcquisition() && value instanceof AbstractHold hold && !future.isReceived()) {
                engine.warnings.expectReceipt(hold, future);
            }
        }));
        return future;
    }
}
