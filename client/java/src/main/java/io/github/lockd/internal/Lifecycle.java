package io.github.lockd.internal;

import io.github.lockd.ClientClosedException;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Jvm;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Threads;
import io.github.lockd.internal.wire.Request;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/**
 * Implements {@code shutdown} and {@code close}. Their callers wait for the work, and the loop
 * advances the phase.
 *
 * <p>A <em>task</em> is work whose end the client observes. Any other open hold is a
 * <em>handle</em>. Neither loses its lock before its release, the end of the process or the TTL.
 */
final class Lifecycle {
    /** The minimum wait for a response that needs no quorum. */
    private static final long NODE_TIMEOUT = 500 * Clock.MILLISECOND;
    /** The wait for the cluster if no release depends on it, or if the JVM is exiting. */
    private static final long SHORT_TIMEOUT = Clock.SECOND;
    private static final long WARNING_DELAY = 2 * Clock.SECOND;
    /** The parked clients, and the times after which their connections have no purpose. */
    private static final Map<Engine, Long> PARKED = new ConcurrentHashMap<>();

    private final Engine engine;
    private final Thread exitHook = Threads.daemon("lockd-exit", this::flushAtExit);
    /** The threads that wait for work to finish. Their own tasks cannot finish meanwhile. */
    private final Set<Thread> drainers = ConcurrentHashMap.newKeySet();
    /** The terms of the first call that stopped the client, or null. They apply to all callers. */
    private final AtomicReference<Terms> terms = new AtomicReference<>();
    private volatile Phase phase = Phase.OPEN;
    /** The first phase after OPEN, or null. */
    private volatile Phase entry;

    // These fields belong to the loop.
    private Session session; // the session at the start of STOPPING, or null
    private Rpc closeOnDisconnect; // null unless it awaits its response
    /** The time after which the client does not wait for the cluster. */
    private long giveUpAt;

    Lifecycle(Engine engine) {
        this.engine = engine;
    }

    /** Registers a new client with the JVM. */
    void open() {
        Threads.retain();
        try {
            Runtime.getRuntime().addShutdownHook(exitHook);
        } catch (IllegalStateException | SecurityException e) {
            Log.debug("cannot add a shutdown hook: " + e.getMessage());
        }
        // A parked client has no thread that could close its connection.
        PARKED.forEach((parked, expiry) -> {
            if (Clock.hasPassed(expiry)) {
                parked.lifecycle.onLoop(parked.lifecycle::stop);
            }
        });
    }

    Phase phase() {
        return phase;
    }

    /** Returns whether {@code shutdown}, rather than {@code close}, has ended the phase OPEN. */
    boolean isShutdown() {
        return entry == Phase.DRAINING;
    }

    /** Lets the work finish for {@code timeout} nanoseconds, and returns whether it has. */
    boolean shutdown(long timeout) {
        long deadline = Clock.add(Clock.now(), timeout);
        onLoop(this::drain);
        drainers.add(Thread.currentThread());
        Predicate<SessionHold> isAwaited = hold -> terms.get() == null && isUnfinished(hold);
        if (timeout > WARNING_DELAY) {
            awaitHolds(isAwaited, Clock.now() + WARNING_DELAY);
            warnOfHandles(isAwaited);
        }
        awaitHolds(isAwaited, deadline);
        setTerms(Validity.margin(engine.span), hold -> true);
        drainers.remove(Thread.currentThread());
        stopBy(Clock.add(deadline, SHORT_TIMEOUT));
        return terms.get().isDrained;
    }

    void close() {
        setTerms(Math.max(engine.timeout, 2 * Validity.margin(engine.span)), SessionHold::hasTask);
        stopBy(Clock.FOREVER);
    }

    private void warnOfHandles(Predicate<SessionHold> isAwaited) {
        List<SessionHold> handles =
                openHolds().stream().filter(hold -> !hold.hasTask() && isAwaited.test(hold) && canEnd(hold)).toList();
        if (!handles.isEmpty()) {
            Log.warn("shutdown is waiting for locks that are not released (" + Warnings.someNames(handles) + ")");
        }
    }

    private void setTerms(long wait, Predicate<SessionHold> isAwaited) {
        boolean isDrained = openHolds().stream().noneMatch(hold -> isUnfinished(hold) && canEnd(hold));
        terms.compareAndSet(null, new Terms(Clock.add(Clock.now(), wait), isAwaited, isDrained));
    }

    /** Signals the work, and waits for it, for the cluster and for the client's threads. */
    private void stopBy(long deadline) {
        engine.watches.close();
        onLoop(this::signal);
        if (openHolds().stream().noneMatch(hold -> hold.hasTask() && hold.user == Thread.currentThread())) {
            awaitHolds(terms.get().isAwaited, Math.min(terms.get().deadline, deadline));
        }
        long now = Clock.now();
        long limit = Math.max(now + NODE_TIMEOUT, Math.min(deadline, Clock.add(now, engine.timeout)));
        onLoop(() -> settle(limit));
        engine.loop.join(Clock.add(limit, NODE_TIMEOUT));
        engine.watchdog.join(Clock.now() + NODE_TIMEOUT);
        flush();
        Threads.joinUnused();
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

    /** Ends no hold, because the application's threads run until the JVM halts. */
    private void flushAtExit() {
        Latch.poll(() -> engine.query(engine.cleanups::isEmpty, true), Clock.now() + SHORT_TIMEOUT);
        flush();
    }

    private void flush() {
        engine.telemetry.flush();
        Log.flush();
    }

    // The remaining methods run on the loop.

    /** Returns whether an operation may begin. */
    boolean admits(Operation<?> operation) {
        return switch (phase) {
            case OPEN -> true;
            case DRAINING -> !operation.isAcquisition() || operation.isNested(thread -> users().contains(thread));
            case STOPPING, PARKED -> operation.isRelease();
            case CLOSED -> false;
        };
    }

    /** Returns whether the loop needs no thread until its next task. */
    boolean isIdle() {
        if (phase != Phase.PARKED || !hasOpenHolds() || !engine.operations.isEmpty()) {
            return false;
        }
        return (closeOnDisconnect == null && engine.cleanups.isEmpty()) || Clock.hasPassed(giveUpAt);
    }

    /** Enters a phase, and returns false if the client has already reached it. */
    private boolean advance(Phase next) {
        if (phase.compareTo(next) >= 0) {
            return false;
        }
        if (phase == Phase.OPEN) {
            entry = next;
        }
        if (phase != Phase.PARKED && next.compareTo(Phase.PARKED) >= 0) {
            Jvm.removeHook(exitHook);
            engine.watchdog.stop();
            Threads.release();
        }
        phase = next;
        return true;
    }

    /** Ends the requests that no running work needs, and signals the leaders to stop. */
    private void drain() {
        if (!advance(Phase.DRAINING)) {
            return;
        }
        Set<Thread> users = users();
        for (Operation<?> operation : List.copyOf(engine.operations)) {
            if (operation.isAcquisition() && !operation.isNested(users::contains)) {
                operation.abort(operation.closedError());
            }
        }
        engine.openHolds().stream().filter(hold -> hold.spec.isCandidate).forEach(hold -> hold.finish(End.CLOSED));
    }

    private Set<Thread> users() {
        return engine.openHolds().stream().filter(hold -> hold.hasTask() || hold.isHeld() || hold.isStoppingLeader())
                .map(hold -> hold.user).collect(Collectors.toSet());
    }

    /** Ends all requests and holds locally. The session is closed after the last release. */
    void signal() {
        if (!advance(Phase.STOPPING)) {
            return;
        }
        engine.abortAll(() -> new ClientClosedException("the client is closed"));
        engine.leases.endAll(End.CLOSED);
        Barrier work = new Barrier();
        session = engine.hasSession() ? engine.session() : null;
        if (session != null) {
            session.holds.signalAll(End.CLOSED, work, work);
        }
        work.after(() -> onLoop(this::closeSession)); // after the queued releases
    }

    private boolean hasOpenHolds() {
        return session != null && !session.holds.isEmpty();
    }

    /** Ends the wait for work, and limits the wait for the cluster. */
    private void settle(long limit) {
        if (hasOpenHolds() && advance(Phase.PARKED)) {
            if (!Jvm.isExiting()) {
                Log.warn("the client is closed, but locks are still held ("
                        + Warnings.someNames(session.holds.all().toList())
                        + "); they are freed at their release, at the exit or after the TTL");
            }
            session.stopRenewing();
            PARKED.put(engine, Clock.now() + 2 * engine.config.ttl().toNanos());
        }
        if (session != null && session.isOpen() && (hasOpenHolds() || !engine.cleanups.isEmpty())) {
            deferToDisconnect();
        }
        giveUpAt = shorten(limit);
        if (!hasOpenHolds()) {
            stopAt(giveUpAt);
        }
    }

    /** Makes the node close the session when the process ends. */
    private void deferToDisconnect() {
        engine.transport.keepConnectionsOpen();
        closeOnDisconnect = Rpc.sendOnEachLink(engine, () -> {
            boolean isOverdue = session.holds.all().anyMatch(terms.get().isAwaited.and(this::canEnd));
            return Request.closeOnDisconnect(session.ref(), session.holds.finalReleases(),
                    isOverdue ? engine.transport.localAddress() : "");
        }, answer -> closeOnDisconnect = null);
    }

    /** Waits for pending releases, and then closes the session. */
    private void closeSession() {
        stopAt(shorten(Clock.add(Clock.now(), engine.timeout)));
        engine.cleanups.afterAll(() -> {
            if (engine.hasSession()) {
                // The report of a job's success can have opened a later session.
                engine.closeSession(() -> engine.cleanups.afterAll(this::stop));
            } else {
                stop();
            }
        });
    }

    /** Returns the end of a wait for the cluster, which is short unless a lock depends on it. */
    private long shorten(long limit) {
        return engine.cleanups.isEmpty() ? Math.min(limit, Clock.now() + SHORT_TIMEOUT) : limit;
    }

    private void stopAt(long time) {
        engine.loop.at(time, () -> {
            if (!engine.isStopped() && !engine.cleanups.isEmpty()) {
                Log.warn("the cluster did not confirm that the client has closed; its locks are left to expire");
            }
            stop();
        });
    }
    /** Closes the connections and ends the threads, without waiting for work or the cluster. */
    void stop() {
        advance(Phase.CLOSED);
        PARKED.remove(engine);
        engine.transport.close();
        engine.loop.stop();
        List.copyOf(engine.operations).forEach(operation -> operation.fail(operation.closedError()));
    }

    /** The phases of a client, which only advance. */
    enum Phase {
        OPEN,
        /** Running work may finish, and may make further requests. */
        DRAINING,
        /** All holds have been signaled, and only releases are admitted. */
        STOPPING,
        /** Holds are still open. The client keeps its connection, but no thread. */
        PARKED,
        CLOSED
    }

    /** The wait for signaled work, and whether there was none. */
    private record Terms(long deadline, Predicate<SessionHold> isAwaited, boolean isDrained) {}
}
