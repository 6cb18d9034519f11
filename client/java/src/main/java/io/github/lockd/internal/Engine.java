package io.github.lockd.internal;

import io.github.lockd.ClientClosedException;
import io.github.lockd.LockdException;
import io.github.lockd.RejectedException;
import io.github.lockd.UnavailableException;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.net.Loop;
import io.github.lockd.internal.net.Transport;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;

/** The state that a client's operations share. Unless noted, its members are for the loop only. */
final class Engine implements Transport.Listener {
    /** The time for which closing waits for the cluster if no lock depends on it. */
    private static final long SHORT_CLOSE_TIMEOUT = Clock.SECOND;

    // Any thread may use the fields in this group.
    final Config config;
    final Loop loop = new Loop();
    final Telemetry telemetry;
    final Watchdog watchdog;
    /** The operations that have been submitted and have not ended. */
    final Set<Operation<?>> operations = ConcurrentHashMap.newKeySet();
    /** The request timeout in nanoseconds. */
    final long timeout;
    /** The shorter of the TTL and the grace period, in nanoseconds. */
    final long span;

    final Transport transport;
    final Leases leases = new Leases();
    /** The background releases, behind which later requests are ordered. */
    final Barrier backgroundReleases = new Barrier();
    /** The releases and cancellations, for which closing waits. */
    final Barrier cleanups = new Barrier();

    private final CompletableFuture<Void> stopped = new CompletableFuture<>();
    private Session session;
    private boolean isClosing;

    Engine(Config config) {
        this.config = config;
        telemetry = new Telemetry(config);
        timeout = Arguments.timeout(config.timeout());
        span = (config.grace().isZero() ? config.ttl() : config.grace()).toNanos();
        transport = new Transport(loop, config, span, this);
        watchdog = new Watchdog(Validity.margin(span));
        loop.start(this::recover);
    }

    /** Returns the current session, which may still be opening. */
    Session session() {
        if (session != null) {
            session.checkValidity();
        }
        if (session == null) {
            session = new Session(this);
        }
        return session;
    }

    /** Makes the next request open a new session. */
    void forget(Session ended) {
        if (session == ended) {
            session = null;
        }
    }

    boolean isClosing() {
        return isClosing;
    }

    boolean isStopped() {
        return stopped.isDone();
    }

    byte[] metadata(Trace trace, boolean candidate) {
        return Request.metadata(config.identity(), trace.bytes(), candidate);
    }

    UnavailableException unavailable(String subject, long waited) {
        String problem = transport.problem();
        return new UnavailableException(subject + ": no response from the cluster within " + Text.duration(waited)
                + (problem.isEmpty() ? "" : ": " + problem));
    }

    /** Closes the client and waits for the loop to stop. Any thread but the loop may call it. */
    void close() {
        CompletableFuture<Void> started = CompletableFuture.runAsync(this::startClosing, loop);
        // A task cannot wait for itself, so the closing then continues in the background.
        CompletableFuture<Void> awaited = watchdog.watchesCurrentThread() ? started : stopped;
        // The loop's own timers end the wait sooner, unless the loop has failed.
        new Latch(awaited).awaitUninterruptibly(Clock.add(Clock.add(timeout, timeout), 5 * Clock.SECOND));
        telemetry.flush();
        Log.flush();
    }

    /** Closes the client without waiting for tasks or for the cluster. */
    void abandon() {
        startClosing();
        stop();
    }

    private void startClosing() {
        if (isClosing) {
            return;
        }
        isClosing = true;
        abortAll(() -> new ClientClosedException("the client is closed"));
        leases.endAll(End.CLOSED);
        Session last = session;
        if (last == null) {
            loop.execute(() -> finishClosing(null)); // after the queued releases of unused leases
            return;
        }
        Loop.Timer giveUp = loop.after(Math.max(timeout, 2 * Validity.margin(span)), () -> {
            Log.warn("the client was closed while a task was running under a lock; its locks are left to expire");
            stop();
        });
        last.holds.endAll(End.CLOSED, Validity.margin(span), () -> {
            giveUp.cancel();
            finishClosing(last);
        });
    }

    /** Waits for pending releases, and then closes the session, which may be null. */
    private void finishClosing(Session last) {
        if (isStopped()) {
            return;
        }
        boolean freesLocks = !cleanups.isEmpty() || (last != null && !last.holds.isEmpty());
        loop.after(freesLocks ? timeout : Math.min(timeout, SHORT_CLOSE_TIMEOUT), () -> {
            if (freesLocks) {
                Log.warn("the cluster did not confirm that the client has closed; its locks are left to expire");
            }
            stop();
        });
        cleanups.afterAll(() -> {
            if (last != null && last.isOpen()) {
                last.close(() -> cleanups.afterAll(this::stop));
            } else {
                stop();
            }
        });
    }

    private void stop() {
        transport.close();
        loop.stop();
        watchdog.stop();
        stopped.complete(null);
        List.copyOf(operations).forEach(operation -> operation.fail(new ClientClosedException("the client is closed")));
    }

    private void abortAll(Supplier<? extends LockdException> error) {
        for (Operation<?> operation : List.copyOf(operations)) {
            if (!operation.isRelease()) {
                operation.abort(error.get());
            }
        }
    }

    /** Gives up the session, whose state an internal error may have left inconsistent. */
    private void recover() {
        List.copyOf(operations).forEach(Operation::recover);
        if (session != null) {
            session.abandon(End.expired("the client had an internal error"));
        }
        transport.reconnect();
    }

    @Override
    public boolean hasSession() {
        return session != null && session.isOpen();
    }

    @Override
    public void keepAlive() {
        if (hasSession()) {
            session.keepAlive();
        }
    }

    @Override
    public void onMessage(Message message) {
        if (message instanceof Message.Revoked revoked && revoked.session().isNone()) {
            leases.onRevoked(revoked);
        } else if (hasSession()) {
            session.onMessage(message);
        }
    }

    /** While a session is open, a rejection may come from a credential that is being rotated. */
    @Override
    public void onRejected(Supplier<RejectedException> rejection) {
        if (!hasSession()) {
            abortAll(rejection);
        }
    }

    @Override
    public void onClusterReplaced() {
        End cause = End.expired("the cluster was restored or replaced");
        leases.endAll(cause); // the backup may lack them
        if (hasSession()) {
            session.lose(cause);
        }
    }
}
