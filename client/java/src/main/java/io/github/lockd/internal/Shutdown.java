package io.github.lockd.internal;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Jvm;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Log;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Predicate;

/** Implements the waits of {@code shutdown} and {@code close}, on the threads that call them. */
final class Shutdown {
    /** The wait for a response that needs no quorum. */
    private static final long NODE_TIMEOUT = 500 * Clock.MILLISECOND;
    private static final long WARNING_DELAY = 2 * Clock.SECOND;

    private final Engine engine;
    private final Closing closing;
    private final long margin;
    /** The threads that wait for work to finish. Their own tasks cannot finish meanwhile. */
    private final Set<Thread> drainers = ConcurrentHashMap.newKeySet();
    /** The terms of the first call that closed the client, or null. They apply to all callers. */
    private final AtomicReference<Terms> terms = new AtomicReference<>();
    private final AtomicBoolean hasWarned = new AtomicBoolean();

    Shutdown(Engine engine) {
        this.engine = engine;
        closing = engine.closing;
        margin = Validity.margin(engine.span);
    }

    /** Lets the work finish for {@code timeout} nanoseconds, and returns whether it has. */
    boolean drainAndClose(long timeout) {
        long deadline = Clock.add(Clock.now(), timeout);
        engine.loop.execute(engine::startDraining);
        drainers.add(Thread.currentThread());
        Predicate<SessionHold> isAwaited = hold -> terms.get() == null && isUnfinished(hold);
        if (timeout > WARNING_DELAY) {
            awaitHolds(isAwaited, Clock.now() + WARNING_DELAY);
            warnOfHandles(isAwaited);
        }
        awaitHolds(isAwaited, deadline);
        start(margin, margin, false);
        drainers.remove(Thread.currentThread());
        awaitClosing(Clock.add(deadline, Clock.SECOND));
        return terms.get().isDrained;
    }

    void close() {
        start(closing.taskTimeout(), margin, true);
        awaitClosing(Clock.FOREVER);
    }

    private void warnOfHandles(Predicate<SessionHold> isAwaited) {
        List<SessionHold> handles =
                openHolds().stream().filter(hold -> !hold.hasTask() && isAwaited.test(hold) && canEnd(hold)).toList();
        if (!handles.isEmpty() && !hasWarned.getAndSet(true)) {
            Log.warn("shutdown is waiting for locks that are not released (" + Warnings.someNames(handles) + ")");
        }
    }

    private void start(long taskWait, long handleWait, boolean mayFreeHandles) {
        boolean isDrained = openHolds().stream().noneMatch(hold -> isUnfinished(hold) && canEnd(hold));
        long now = Clock.now();
        terms.compareAndSet(null, new Terms(Clock.add(now, taskWait), now + handleWait, mayFreeHandles, isDrained));
        engine.watches.close();
        onLoop(() -> {
            closing.start();
            engine.loop.after(margin, this::freeHandlesIfAllowed);
        });
    }

    /** An exiting JVM keeps its handles, because other hooks may be letting their work finish. */
    private void freeHandlesIfAllowed() {
        if (terms.get().mayFreeHandles && !Jvm.isExiting()) {
            closing.freeHandles();
        }
    }

    private void awaitClosing(long deadline) {
        // The caller's own task keeps the session open, so the closing continues in the background.
        boolean isInTask = openHolds().stream().anyMatch(hold -> hold.hasTask() && hold.user == Thread.currentThread());
        if (!isInTask) {
            awaitHolds(hold -> true, Math.min(terms.get().handleDeadline, deadline));
            awaitHolds(SessionHold::hasTask, Math.min(terms.get().taskDeadline, deadline));
            awaitStop(deadline);
        }
        onLoop(closing::deferToDisconnect);
        Latch.poll(() -> engine.isStopped() || closing.deferred.isDone(), Clock.now() + NODE_TIMEOUT);
        engine.telemetry.flush();
        Log.flush();
    }

    /** Waits for the cluster to close the session, unless work is still running. */
    private void awaitStop(long deadline) {
        onLoop(this::freeHandlesIfAllowed);
        if (engine.query(closing::hasWorkEnded, false)) {
            // The loop's own timer ends the wait sooner, unless the loop has failed.
            long limit = Math.min(deadline - Clock.now(), Clock.add(engine.timeout, Clock.SECOND));
            new Latch(engine.stopped).awaitUninterruptibly(limit);
        }
    }

    /** Waits for the matching holds, including those that are granted meanwhile. */
    private void awaitHolds(Predicate<SessionHold> filter, long deadline) {
        Predicate<SessionHold> isAwaited = filter.and(this::canEnd);
        List<SessionHold> awaited;
        do {
            awaited = openHolds().stream().filter(isAwaited).toList();
            awaited.forEach(hold -> Latch.poll(() -> !isAwaited.test(hold), deadline));
        } while (!awaited.isEmpty() && Clock.now() < deadline);
    }

    private boolean isUnfinished(SessionHold hold) {
        Thread user = hold.user;
        if (hold.hasTask()) {
            return user == null || !drainers.contains(user);
        }
        End end = hold.end();
        return end == null || !end.isInvoluntary();
    }

    /** Returns whether a hold is open and the application can still release it. */
    private boolean canEnd(SessionHold hold) {
        Thread user = hold.user;
        boolean isStranded = user != null && (Jvm.hasCalledExit(user) || (hold.hasTask() && !user.isAlive()));
        return !isStranded && !hold.released.isDone() && !engine.isStopped();
    }

    private List<SessionHold> openHolds() {
        return engine.query(engine::openHolds, List.of());
    }

    private void onLoop(Runnable action) {
        engine.loop.execute(() -> {
            if (!engine.isStopped()) {
                action.run();
            }
        });
    }

    /** The times until which callers wait for signaled work, and whether there was none. */
    private record Terms(long taskDeadline, long handleDeadline, boolean mayFreeHandles, boolean isDrained) {}
}
