package io.github.lockd.internal;

import io.github.lockd.ClientClosedException;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.wire.Request;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * Closes a client on its loop: it signals the holds, waits for their work, and closes the session.
 * It continues after the caller, which waits in {@link Shutdown}, has left.
 *
 * <p>A <em>task</em> is work whose end the client observes. Any other open hold is a
 * <em>handle</em>.
 */
final class Closing {
    /** The time for which closing waits for the cluster if no lock depends on it. */
    private static final long SHORT_TIMEOUT = Clock.SECOND;

    /** Completes when {@link #deferToDisconnect} has its response, or has found no session. */
    final CompletableFuture<Void> deferred = new CompletableFuture<>();

    private final Engine engine;
    private final CompletableFuture<Void> handlesEnded = new CompletableFuture<>();
    private Session session; // null if the client had none
    private Rpc closeOnDisconnect;
    private boolean hasStarted;
    private boolean hasWorkEnded;

    Closing(Engine engine) {
        this.engine = engine;
    }

    boolean hasStarted() {
        return hasStarted;
    }

    /** Returns whether the closing waits only for the cluster. */
    boolean hasWorkEnded() {
        return hasWorkEnded;
    }

    /** Returns the nanoseconds for which the session is kept alive for work that was signaled. */
    long taskTimeout() {
        return Math.max(engine.timeout, 2 * Validity.margin(engine.span));
    }

    /** Ends all requests and holds locally. It is idempotent. */
    void start() {
        if (hasStarted) {
            return;
        }
        hasStarted = true;
        engine.abortAll(() -> new ClientClosedException("the client is closed"));
        engine.leases.endAll(End.CLOSED);
        Barrier tasks = new Barrier();
        Barrier handles = new Barrier();
        session = engine.hasSession() ? engine.session() : null;
        if (session != null) {
            session.holds.signalAll(End.CLOSED, tasks, handles);
            engine.loop.after(taskTimeout(), this::leaveToExpire);
        }
        handles.after(this::freeHandles);
        tasks.after(() -> handlesEnded.thenRun(this::onWorkEnded));
    }

    /** Stops waiting for the handles. They are freed once no task is running. */
    void freeHandles() {
        handlesEnded.complete(null);
    }

    /** Makes the node close the session when the process ends. It must follow {@link #start}. */
    void deferToDisconnect() {
        if (!engine.hasSession()) {
            deferred.complete(null);
        } else if (closeOnDisconnect == null) {
            engine.transport.keepConnectionsOpen();
            Request request = Request.closeOnDisconnect(session.ref(), session.holds.finalReleases());
            closeOnDisconnect = Rpc.sendUrgently(engine, request, Trace.NONE, answer -> {
                engine.transport.park(closeOnDisconnect);
                deferred.complete(null);
            });
        }
    }

    private void leaveToExpire() {
        if (hasWorkEnded) {
            return;
        }
        Log.warn("work is still running after the client was closed; its locks expire unless it ends within the TTL");
        session.stopRenewing();
        engine.loop.after(engine.config.ttl().toNanos(), engine::stop);
    }

    private void onWorkEnded() {
        hasWorkEnded = true;
        List<SessionHold> handles = engine.openHolds().stream().filter(hold -> hold.end() == End.CLOSED).toList();
        if (!handles.isEmpty()) {
            Log.warn("close is releasing locks that are still held (" + Warnings.someNames(handles)
                    + "); release them first, or call shutdown to wait for their work");
        }
        handles.stream().filter(SessionHold::hasResult).forEach(hold -> hold.startRelease(Trace.NONE));
        engine.openHolds().stream().filter(SessionHold::hasExceededLimit)
                .forEach(late -> late.startRelease(Trace.NONE));
        engine.loop.execute(this::closeSession); // after the queued releases
    }

    /** Waits for pending releases, and then closes the session. */
    private void closeSession() {
        if (engine.isStopped()) {
            return;
        }
        boolean freesLocks = !engine.cleanups.isEmpty() || (session != null && !session.holds.isEmpty());
        engine.loop.after(freesLocks ? engine.timeout : Math.min(engine.timeout, SHORT_TIMEOUT), () -> {
            if (freesLocks) {
                Log.warn("the cluster did not confirm that the client has closed; its locks are left to expire");
            }
            engine.stop();
        });
        engine.cleanups.afterAll(() -> {
            if (engine.hasSession()) {
                session.close(() -> engine.cleanups.afterAll(engine::stop));
            } else {
                engine.stop();
            }
        });
    }
}
