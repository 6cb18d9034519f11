package io.github.lockd.internal;

import io.github.lockd.Break;
import io.github.lockd.DeadlineExceededException;
import io.github.lockd.Hold;
import io.github.lockd.Lease;
import io.github.lockd.LockLostException;
import io.github.lockd.LockdException;
import io.github.lockd.PreviousHold;
import io.github.lockd.Value;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Text;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Function;

/** The part of a hold that does not depend on its kind. Any thread may call its methods. */
abstract class AbstractHold implements Hold {
    final Engine engine;
    /** The hold under which this one was acquired, or null. */
    final AbstractHold parent;
    /** The run of a job, or null for any other hold. */
    final Run run;
    /** The request's own deadline for the work, as a time of the {@link Clock}. */
    private final long ownDeadline;
    private final Deadlines inherited;
    /** The limits that nested requests inherit. */
    final Deadlines deadlines;
    final Signal<End> ended = new Signal<>();

    private final Grant grant;
    private final Signal<Break> breaking = new Signal<>();
    private final AtomicBoolean isClosed = new AtomicBoolean();
    private final AtomicReference<WorkResult> result = new AtomicReference<>();
    private final AtomicReference<Completion> completion = new AtomicReference<>();
    /** Whether the work of a run has ended with a success while the hold was valid. */
    private volatile boolean hasSucceededInTime;
    /** A loss that only the release has revealed, or null. */
    private volatile End lateLoss;

    /** Creates a hold. {@code request} is null for a lease that was given by its reference. */
    AbstractHold(Engine engine, Grant grant, Acquisition<?> request) {
        this.engine = engine;
        this.grant = grant;
        parent = request == null ? null : request.spec.parent;
        run = request == null ? null : request.run;
        ownDeadline = request == null ? Clock.FOREVER : request.spec.deadline;
        inherited = request == null ? Deadlines.NONE : request.spec.inherited;
        deadlines = inherited.and(Deadlines.of(ownDeadline, isClosed));
    }

    /** Returns the caller's deadline for the work. */
    final long deadline() {
        return Math.min(ownDeadline, inherited.deadline());
    }

    /** Returns the nanoseconds until the deadline, or 0 if it has passed. */
    abstract long remaining();

    /** Returns the cause to report once the deadline has passed. */
    abstract End expiry();

    /** Ends the hold locally, and returns the submitted operation that frees the lock. */
    abstract Operation<Void> startRelease();

    abstract Operation<Void> newSetValue(Value value);

    /** Frees a lock that the application has not received. */
    abstract void discard();

    /** Makes sure that the listeners run at the deadline, even if nobody checks the hold. */
    void watchDeadline() {}

    /** Returns whether this is a term that a shutdown has ended, and whose session is not lost. */
    boolean isStoppingLeader() {
        return false;
    }

    /** Returns whether a task runs under the hold, so that the client observes the work's end. */
    boolean hasTask() {
        return false;
    }

    final String name() {
        return grant.names().get(0);
    }

    /** Checks the deadline, and returns the cause of the end, or null if the hold is valid. */
    final End end() {
        if (ended.value() == null && remaining() == 0) {
            finish(expiry());
        }
        return ended.value();
    }

    /** Returns the cause if the hold was lost, and otherwise null. */
    final End loss() {
        End end = end();
        return end == null || end.isLoss() ? end : lateLoss;
    }

    final void recordLateLoss(End cause) {
        lateLoss = cause;
    }

    /** Ends the hold, unless it has ended. */
    final void finish(End cause) {
        ended.fire(cause);
    }

    /** Ends the hold for a release. A deadline that has passed takes precedence. */
    final void finishByRelease() {
        end();
        onWorkEnded();
        finish(End.RELEASED);
    }

    /** Submits a release, and returns the operation for which its caller waits. */
    final Operation<Void> submit(ReleaseOperation release) {
        if (!isCompleted()) {
            return release.submit();
        }
        completion.compareAndSet(null, new Completion(this, release));
        completion.get().submit(); // first, so that a closing client waits for it
        release.submit();
        return completion.get();
    }

    /**
     * Adds a listener for the end. It runs on the thread that ends the hold, and must not block.
     */
    final void subscribe(Consumer<End> listener) {
        watchDeadline();
        ended.subscribe(listener);
    }

    /** Exports a span when the hold ends. */
    final void trace(Trace trace) {
        if (engine.telemetry.isTracing()) {
            long start = Clock.now();
            subscribe(end -> {
                WorkResult.Outcome outcome = resultToReport().outcome();
                boolean isCutShort = outcome == WorkResult.Outcome.INTERRUPTED && end == End.CLOSED;
                boolean isLost = end.isInvoluntary() || isCutShort || breaking.value() != null;
                engine.telemetry.exportHold(trace, name(), outcome, isLost, start);
            });
        }
    }

    final void signalBreak(Break info) {
        if (info != null && breaking.value() == null) {
            Log.warn("an operator is breaking the lock " + Text.quote(name()) + ": " + Text.quote(info.reason()));
            breaking.fire(info);
        }
    }

    final DeadlineExceededException deadlineError() {
        return new DeadlineExceededException("the work under the lock " + Text.quote(name()) + " missed its deadline");
    }

    /** Makes {@link #close} do nothing. */
    final void markClosed() {
        isClosed.set(true);
    }

    final boolean hasResult() {
        return result.get() != null;
    }

    private boolean hasSuccess() {
        return hasResult() && result.get().outcome() == WorkResult.Outcome.SUCCEEDED;
    }

    private void onWorkEnded() {
        if (run != null && isHeld()) {
            hasSucceededInTime = hasSuccess();
        }
    }

    /** Returns whether this is a run with a schedule, whose success a later loss cannot undo. */
    final boolean isCompleted() {
        return hasSucceededInTime && hasSuccess() && run.hasSchedule();
    }

    WorkResult resultToReport() {
        End loss = loss();
        boolean isLateSuccess = run != null && hasSuccess() && !hasSucceededInTime;
        if (loss == null || isCompleted() || (loss == End.CLOSED && hasResult() && !isLateSuccess)) {
            return Objects.requireNonNullElse(result.get(), WorkResult.unknown());
        }
        return WorkResult.of(WorkResult.Outcome.INTERRUPTED);
    }

    /**
     * Sets the result of work that has ended, unless the application has set one or the hold was
     * lost. An interrupted run never keeps a success.
     */
    final void setDefaultResult(WorkResult.Outcome outcome) {
        if (run != null && outcome == WorkResult.Outcome.INTERRUPTED && hasSuccess() && isHeld()) {
            result.set(null);
        }
        if (loss() == null || isStoppingLeader()) {
            result.compareAndSet(null, WorkResult.of(outcome));
        }
        onWorkEnded();
    }

    @Override
    public final void setResult(WorkResult workResult) {
        result.set(Objects.requireNonNull(workResult, "result"));
        if (!hasTask()) {
            onWorkEnded();
        }
    }

    @Override
    public final List<String> names() {
        return grant.names();
    }

    @Override
    public final String item() {
        return grant.item();
    }

    @Override
    public final int poolCount() {
        return grant.poolCount();
    }

    @Override
    public final long token() {
        return grant.token();
    }

    @Override
    public final long floor() {
        return grant.floor();
    }

    @Override
    public final OptionalInt slot() {
        return grant.slot() == 0 ? OptionalInt.empty() : OptionalInt.of(grant.slot() - 1);
    }

    @Override
    public final PreviousHold previous() {
        return grant.previous();
    }

    @Override
    public final boolean isHeld() {
        return end() == null;
    }

    @Override
    public final Duration validFor() {
        return Duration.ofNanos(isHeld() ? remaining() : 0);
    }

    @Override
    public final Optional<Duration> timeLeft() {
        long deadline = deadline();
        return deadline == Clock.FOREVER ? Optional.empty()
                : Optional.of(Duration.ofNanos(Math.max(0, deadline - Clock.now())));
    }

    @Override
    public final void check() {
        End end = end();
        if (end != null) {
            throw end.toException(name());
        } else if (Clock.hasPassed(deadline())) {
            throw deadlineError();
        }
    }

    @Override
    public final boolean awaitEnd(Duration timeout) throws InterruptedException {
        watchDeadline();
        return !isHeld() || ended.await(Arguments.timeout(timeout)) || !isHeld();
    }

    @Override
    public final CompletableFuture<LockLostException> onLoss() {
        end();
        watchDeadline();
        return ended.toFuture(End::isLoss, end -> end.toException(name()));
    }

    @Override
    public final Optional<Break> pendingBreak() {
        return Optional.ofNullable(breaking.value());
    }

    @Override
    public final CompletableFuture<Break> onBreak() {
        return breaking.toFuture(info -> true, Function.identity());
    }

    @Override
    public final void setValue(Value value) throws InterruptedException {
        newSetValue(value).run();
    }

    @Override
    public final CompletableFuture<Void> setValueAsync(Value value) {
        return newSetValue(value).submit().toFuture();
    }

    @Override
    public final void release() {
        markClosed();
        startRelease().join();
    }

    @Override
    public final CompletableFuture<Void> releaseAsync() {
        markClosed();
        // A release is never withdrawn, so its stages must not cancel each other.
        return CompletableFuture.completedFuture(startRelease()).thenCompose(Operation::toFuture);
    }

    @Override
    public final void close() {
        if (isClosed.getAndSet(true)) {
            return;
        }
        try {
            startRelease().join();
        } catch (LockdException e) {
            if (loss() != End.CLOSED || this instanceof Lease || isCompleted()) {
                Log.warn(e.getMessage());
            }
        }
    }

    @Override
    public final String toString() {
        return "Hold[name=" + Text.quote(name()) + ", token=" + token() + ", held=" + isHeld() + "]";
    }
}
