package io.github.lockd.internal;

import io.github.lockd.LockInfo;
import io.github.lockd.LockMode;
import io.github.lockd.Value;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.net.Loop;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import java.time.Duration;
import java.util.Collections;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;

/** A hold that lasts as long as its session, or one level of a re-entered hold. */
final class SessionHold extends AbstractHold {
    final Session session;
    final LockSpec spec;
    final long owner;
    final Message.Outcome outcome;
    /** The time limit, or null. */
    final HoldLimit limit;
    /** Completes on the loop when the application has given the hold back. */
    final CompletableFuture<Void> released = new CompletableFuture<>();
    /** The thread that runs the task or has waited for the grant, or null if there is none. */
    volatile Thread user;

    private final Validity validity;
    private final AtomicReference<Release> release = new AtomicReference<>();
    private volatile boolean hasTask;
    private volatile Thread taskThread;
    private volatile boolean isReentered;
    private volatile End pendingEnd;
    private volatile long breakDeadline = Clock.FOREVER;

    // These fields belong to the loop.
    private long successorReadyAt;
    private Runnable onSuccessorReady = () -> {};

    SessionHold(Acquisition<?> request, Session session, Message.Outcome outcome, long owner, HoldLimit limit) {
        super(request.engine, Grant.of(request.spec.granted(outcome).names, outcome), request);
        this.session = session;
        spec = request.spec.granted(outcome);
        this.owner = owner;
        this.outcome = outcome;
        this.limit = limit;
        validity = session.validity();
        isReentered = outcome.code() == Codes.REENTERED;
        trace(request.trace);
    }

    /** Returns the ancestor of a request for which the request would wait, or null. */
    static SessionHold findAncestor(LockSpec request, Session session) {
        if (request.mode == LockMode.SLOT) {
            return null;
        }
        for (AbstractHold next = request.parent; next != null; next = next.parent) {
            if (next instanceof SessionHold hold && hold.session == session && hold.spec.mode != LockMode.SLOT
                    && hold.isHeld() && !Collections.disjoint(hold.names(), request.names)) {
                return hold;
            }
        }
        return null;
    }

    /** Returns whether a re-entry sets no other time limit or value than this hold has. */
    boolean hasOptionsOf(LockSpec request) {
        boolean hasLimit = request.maxHold == 0 || (limit != null && limit.duration == request.maxHold);
        return hasLimit && (request.value.equals(Value.EMPTY) || request.value.equals(spec.value));
    }

    IllegalArgumentException differentOptionsError() {
        return new InvalidArgumentException(
                "re-enter " + Text.quote(name()) + ": a re-entry cannot change atMost or the value");
    }

    /** Returns whether the time limit has passed, unless the hold was released while valid. */
    boolean hasExceededLimit() {
        return limit != null && limit.remaining() == 0 && end().isLoss();
    }

    /** Runs an action on the loop at the given time, unless the hold is released by then. */
    void at(long time, Runnable action) {
        if (time != Clock.FOREVER) {
            engine.loop.execute(() -> {
                if (!released.isDone() && !engine.isStopped()) {
                    released.thenRun(engine.loop.at(time, action)::cancel);
                }
            });
        }
    }

    @Override
    public void progress() {
        if (limit != null) {
            limit.restart();
        }
    }

    @Override
    WorkResult resultToReport() {
        return hasExceededLimit() && !isCompleted() ? limit.result() : super.resultToReport();
    }

    void markReentered() {
        isReentered = true;
    }

    /** Records that a task runs under the hold. The thread of asynchronous work is null. */
    void registerTask(Thread thread) {
        taskThread = thread;
        hasTask = true;
    }

    /** Records that the task may never release the hold. */
    void forgetTask() {
        hasTask = false;
    }

    @Override
    boolean hasTask() {
        return hasTask;
    }

    @Override
    boolean isStoppingLeader() {
        return spec.isCandidate && loss() == End.CLOSED && engine.lifecycle.isShutdown()
                && Objects.requireNonNullElse(session.holds.commonEnd(), End.CLOSED) == End.CLOSED;
    }

    /** Limits the validity to the grace period of a break. It runs on the loop. */
    void breakAt(long deadline, End cause) {
        pendingEnd = cause;
        signalBreak(cause.breakInfo());
        if (deadline < breakDeadline) {
            breakDeadline = deadline;
            Loop.Timer timer = engine.loop.at(deadline, this::end);
            released.thenRun(timer::cancel);
        }
    }

    /** Ends a hold that the cluster no longer has, and returns the cause. It runs on the loop. */
    End onGone() {
        finish(session.holds.causeOfEnd(token()));
        return end();
    }

    @Override
    long remaining() {
        if (session.holds.commonEnd() != null) {
            return 0;
        }
        long valid = Math.max(0, Math.min(validity.remaining(), breakDeadline - Clock.now()));
        return limit == null ? valid : Math.min(valid, limit.remaining());
    }

    @Override
    End expiry() {
        if (Clock.now() >= breakDeadline) {
            return pendingEnd;
        }
        if (limit != null && limit.remaining() == 0 && validity.remaining() > 0) {
            return End.exceeded(limit);
        }
        return Objects.requireNonNullElse(session.holds.commonEnd(), End.UNCONFIRMED);
    }

    @Override
    Operation<Void> startRelease() {
        if (!hasTask && isStoppingLeader()) { // a handle reports only a result that was set
            setDefaultResult(WorkResult.Outcome.UNKNOWN);
        }
        return startRelease(engine.telemetry.currentTrace());
    }

    /** Submits the one release of this hold, again if an earlier call has failed to do so. */
    Operation<Void> startRelease(Trace trace) {
        finishByRelease();
        boolean isBackground = spec.releasesInBackground && !isReentered && !isCompleted();
        release.compareAndSet(null, new Release(this, isBackground, trace));
        return release.get().launch();
    }

    @Override
    void discard() {
        finishByRelease();
        engine.loop.execute(() -> {
            if (!engine.isStopped()) {
                session.holds.remove(this);
                Orphans.releaseGrant(engine, session, spec, outcome, () -> {});
                released.complete(null);
            }
        });
    }

    @Override
    Operation<Void> newSetValue(Value value) {
        return Update.setValue(this, value);
    }

    @Override
    public boolean nominate(LockInfo.Waiter successor) throws InterruptedException {
        return nominate(Optional.of(successor)).isPresent();
    }

    private OptionalLong nominate(Optional<LockInfo.Waiter> successor) throws InterruptedException {
        if (spec.mode != LockMode.EXCLUSIVE) {
            throw new UnsupportedOperationException("only an exclusive hold can nominate a successor");
        }
        return Update.nominate(this, successor, engine.telemetry.currentTrace()).run();
    }

    @Override
    public boolean handOver(Duration timeout) throws InterruptedException {
        return handOver(Optional.empty(), Arguments.timeout(timeout));
    }

    @Override
    public boolean handOver(LockInfo.Waiter successor, Duration timeout) throws InterruptedException {
        return handOver(Optional.of(successor), Arguments.timeout(timeout));
    }

    private boolean handOver(Optional<LockInfo.Waiter> successor, long timeout) throws InterruptedException {
        OptionalLong nominatedAt = nominate(successor);
        if (nominatedAt.isEmpty()) {
            return false;
        }
        CompletableFuture<Void> ready = new CompletableFuture<>();
        engine.loop.execute(() -> {
            // A Ready before the nomination came from an earlier nominee.
            onSuccessorReady = () -> {
                if (successorReadyAt > nominatedAt.getAsLong()) {
                    ready.complete(null);
                }
            };
            onSuccessorReady.run();
        });
        new Latch(CompletableFuture.anyOf(ready, ended.future)).await(timeout);
        if (taskThread == null || taskThread == Thread.currentThread()) {
            release();
        } else { // the task releases the lock once it has stopped
            finish(End.HANDED_OVER);
            CompletableFuture<Void> stopped = new CompletableFuture<>();
            engine.loop.execute(() -> released.thenRun(() -> stopped.complete(null)));
            new Latch(stopped).await(engine.timeout);
        }
        return true;
    }

    void onSuccessorReady(long index) {
        successorReadyAt = Math.max(successorReadyAt, index);
        onSuccessorReady.run();
    }
}
