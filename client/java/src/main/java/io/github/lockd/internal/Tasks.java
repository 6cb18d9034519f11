package io.github.lockd.internal;

import io.github.lockd.ClientClosedException;
import io.github.lockd.DeadlineExceededException;
import io.github.lockd.Hold;
import io.github.lockd.HoldFunction;
import io.github.lockd.LockLostException;
import io.github.lockd.LockdException;
import io.github.lockd.MissedException;
import io.github.lockd.NamedLock;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.util.Threads;
import java.nio.channels.ClosedByInterruptException;
import java.util.Objects;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.RunnableScheduledFuture;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiConsumer;
import java.util.function.Function;

/** Runs the application's work under a hold, and releases the hold with the work's outcome. */
final class Tasks {
    private Tasks() {}

    /** Implements {@link NamedLock#callWithLock} for a hold that has been granted. */
    static <T, E extends Exception> T call(SessionHold hold, HoldFunction<T, E> function)
            throws InterruptedException, E {
        Interrupter interrupter = Interrupter.start(hold);
        try {
            T value;
            CompletableFuture<?> work;
            boolean isPending;
            try {
                value = Scope.call(hold, function);
                work = representsWork(value) ? completionOf(value) : null;
                isPending = work != null && !work.isDone();
                if (!isPending && hold.run != null) {
                    throwIfSignaled(hold);
                }
            } catch (Throwable failure) {
                boolean hasStopped = hold.isStoppingLeader() && isSignal(failure);
                hold.setDefaultResult(hasStopped ? WorkResult.Outcome.INTERRUPTED : outcomeOf(failure));
                finish(hold, interrupter, failure);
                throw failure;
            }
            if (isPending) {
                interrupter.detach();
                return continueAsync(hold, value, work);
            }
            Throwable workError = work == null ? null : work.handle((result, error) -> unwrap(error)).join();
            hold.setDefaultResult(outcomeOf(workError));
            finish(hold, interrupter, null);
            if (workError == null && hidesFailure(hold)) {
                throw missed(hold);
            }
            return value;
        } finally {
            interrupter.hasLeft = true;
        }
    }

    /** Fails a run that has returned after a signal to stop, because it may have stopped early. */
    private static void throwIfSignaled(SessionHold hold) throws InterruptedException {
        if (!hold.isHeld()) {
            return; // the release reports a loss
        }
        if (Clock.hasPassed(hold.deadline())) {
            throw hold.deadlineError();
        }
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
    }

    /** Returns whether a normal return of the wrapper would wrongly imply a success. */
    private static boolean hidesFailure(SessionHold hold) {
        return hold.spec.isRunOnce && hold.spec.schedule != null && !hold.isCompleted();
    }

    private static MissedException missed(SessionHold hold) {
        return new MissedException("the job " + Text.quote(hold.name()) + " has returned without a success, "
                + "because it set another result or released its lock", "");
    }

    /** Returns whether a value is a future, other than one for a delayed or periodic task. */
    private static boolean representsWork(Object value) {
        if (value instanceof ScheduledFuture) { // a scheduled executor also returns one from submit
            return value instanceof RunnableScheduledFuture<?> task
                    && !task.isPeriodic() && task.getDelay(TimeUnit.NANOSECONDS) <= 0;
        }
        return value instanceof CompletionStage || value instanceof Future;
    }

    /** Returns a future that completes like a {@link CompletionStage} or a {@link Future}. */
    private static CompletableFuture<Object> completionOf(Object work) {
        CompletableFuture<Object> completion = new CompletableFuture<>();
        if (work instanceof CompletionStage<?> stage) {
            stage.handle((value, error) ->
                    error == null ? completion.complete(value) : completion.completeExceptionally(error));
            return completion;
        }
        Future<?> future = (Future<?>) work;
        boolean isDone = future.isDone();
        Threads.spawn(() -> await(future, completion));
        if (isDone) {
            new Latch(completion).awaitUninterruptibly(Clock.FOREVER);
        }
        return completion;
    }

    private static void await(Future<?> future, CompletableFuture<Object> completion) {
        while (!completion.isDone()) {
            try {
                completion.complete(future.get());
            } catch (InterruptedException e) {
                continue; // the work is still running
            } catch (ExecutionException | RuntimeException e) {
                completion.completeExceptionally(e);
            }
        }
    }

    /**
     * Keeps a hold until the work of a returned future completes. If the type permits, the caller
     * receives another future, which reports a loss and whose timeout does not free the lock.
     */
    @SuppressWarnings("unchecked") // the application cannot name a subclass that is replaced
    private static <T> T continueAsync(SessionHold hold, T returned, CompletableFuture<?> work) {
        hold.registerTask(null);
        hold.engine.warnings.onProlonged(hold);
        boolean isFromJdk = Objects.toString(returned.getClass().getModule().getName()).startsWith("java.");
        if (returned instanceof CompletableFuture<?> original
                && (isFromJdk || original instanceof RequestFuture || original instanceof ReturnedFuture)) {
            ReturnedFuture<Object> result = new ReturnedFuture<>((CompletableFuture<Object>) original);
            releaseAfter(hold, work, result::deliver);
            return (T) result;
        }
        releaseAfter(hold, work, (value, error) -> {
            if (error != null && (hold.loss() != null || !work.isCompletedExceptionally())) {
                Log.warn(error.getMessage());
            }
        });
        return returned;
    }

    /**
     * Releases the hold of the current thread, and throws if the hold ended before the work did.
     * {@code failure} is the work's exception, or null.
     */
    static void finish(SessionHold hold, Interrupter interrupter, Throwable failure) {
        boolean hasFailedToStop = failure != null && hold.isStoppingLeader() && !isSignal(failure);
        boolean wasInterrupted = interrupter.stop();
        LockdException releaseError = null;
        try {
            hold.release();
        } catch (LockdException e) {
            releaseError = e;
        }
        interrupter.unwatch();
        if (failure == null && hold.isCompleted()) {
            if (releaseError != null) {
                throw releaseError;
            }
            return;
        }
        warnUnlessLost(releaseError);
        End end = hold.loss() == null ? interrupter.cause() : hold.loss();
        boolean isLate = failure instanceof InterruptedException && Clock.hasPassed(hold.deadline());
        if ((end == null && !isLate) || failure instanceof Error || hasFailedToStop) {
            return;
        }
        if (failure instanceof InterruptedException && !wasInterrupted) {
            Thread.currentThread().interrupt(); // the exception of another interrupt is replaced
        }
        throw end == null ? (RuntimeException) hold.deadlineError().initCause(failure) : lossOf(hold, end, failure);
    }

    /** Implements {@link NamedLock#withLockAsync} for a submitted acquisition. */
    static <T> CompletableFuture<T> callAsync(Operation<Hold> acquisition,
            Function<? super Hold, ? extends CompletionStage<T>> work) {
        AtomicBoolean isDecided = new AtomicBoolean(); // whether the work starts or is withdrawn
        RequestFuture<T> future = new RequestFuture<>(() -> {
            if (!isDecided.getAndSet(true)) {
                acquisition.abandon();
            }
        }, acquisition::rejectSelfWait);
        acquisition.result.whenComplete((hold, error) -> Threads.spawn(() -> {
            if (error != null) {
                future.deliver(null, error);
            } else if (!isDecided.getAndSet(true)) {
                startAsync((SessionHold) hold, work, future);
            }
        }));
        return future;
    }

    private static <T> void startAsync(SessionHold hold, Function<? super Hold, ? extends CompletionStage<T>> work,
            RequestFuture<T> future) {
        hold.registerTask(null);
        hold.user = Thread.currentThread();
        CompletionStage<T> stage;
        try {
            stage = Objects.requireNonNull(Scope.call(hold, work::apply), "the work returned no stage");
        } catch (Throwable e) { // other JVM languages throw checked exceptions here
            stage = CompletableFuture.failedStage(e);
        }
        releaseAfter(hold, stage, future::deliver);
    }

    /** Releases a hold when its work completes, and then passes on the caller's result. */
    private static <T> void releaseAfter(SessionHold hold, CompletionStage<T> work, BiConsumer<T, Throwable> then) {
        hold.user = null;
        work.whenComplete((value, error) -> {
            Throwable failure = unwrap(error);
            hold.setDefaultResult(outcomeOf(failure));
            hold.releaseAsync().whenComplete((released, releaseError) ->
                    then.accept(value, errorOf(hold, failure, unwrap(releaseError))));
        });
    }

    /** Returns the error for the caller of asynchronous work. All three errors may be null. */
    private static Throwable errorOf(SessionHold hold, Throwable failure, Throwable releaseError) {
        if (failure == null && hold.isCompleted()) {
            return releaseError;
        }
        warnUnlessLost(releaseError);
        if (hold.loss() != null) {
            return lossOf(hold, hold.loss(), failure);
        }
        return failure == null && hidesFailure(hold) ? missed(hold) : failure;
    }

    /** The work has finished under a valid hold, so an unconfirmed release does not fail it. */
    private static void warnUnlessLost(Throwable releaseError) {
        if (releaseError != null && !(releaseError instanceof LockLostException)) {
            Log.warn(releaseError.getMessage());
        }
    }

    private static Throwable unwrap(Throwable error) {
        return error instanceof CompletionException && error.getCause() != null ? error.getCause() : error;
    }

    private static LockLostException lossOf(SessionHold hold, End end, Throwable failure) {
        LockLostException loss = end.toException(hold.name());
        if (failure != null) {
            loss.addSuppressed(failure);
        }
        return loss;
    }

    /** Returns whether an exception is only the reaction of work to the end of its hold. */
    static boolean isSignal(Throwable failure) {
        return failure instanceof LockLostException || failure instanceof ClientClosedException
                || isCancellation(failure) || isCancellation(failure.getCause());
    }

    private static boolean isCancellation(Throwable failure) {
        return failure instanceof InterruptedException || failure instanceof CancellationException
                || failure instanceof ClosedByInterruptException || failure instanceof DeadlineExceededException;
    }

    /** Returns the outcome of work. {@code failure} is null if the work has returned. */
    private static WorkResult.Outcome outcomeOf(Throwable failure) {
        if (failure == null) {
            return WorkResult.Outcome.SUCCEEDED;
        }
        return isCancellation(failure) ? WorkResult.Outcome.INTERRUPTED : WorkResult.Outcome.FAILED;
    }
}
