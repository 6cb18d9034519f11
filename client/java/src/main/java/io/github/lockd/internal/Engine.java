package io.github.lockd.internal;

import io.github.lockd.LockdException;
import io.github.lockd.RejectedException;
import io.github.lockd.UnavailableException;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.net.Loop;
import io.github.lockd.internal.net.Transport;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;

/** The state that a client's operations share. Unless noted, its members are for the loop only. */
final class Engine implements Transport.Listener {
    /** The wait for a loop that has failed. */
    private static final long QUERY_TIMEOUT = 5 * Clock.SECOND;

    // Any thread may use the fields in this group.
    final Config config;
    final Loop loop = new Loop();
    final Telemetry telemetry;
    final Watchdog watchdog;
    final Lifecycle lifecycle = new Lifecycle(this);
    final Watches watches = new Watches(this);
    final Warnings warnings = new Warnings(this);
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

    /** The latest acquisition of each name that waits for the background releases. */
    final Map<String, Acquisition<?>> delayedNames = new HashMap<>();
    /** The number of running acquisitions. */
    int acquisitions;
    /** The number of unconfirmed releases whose callers have left at their deadlines. */
    int overdueReleases;

    private Session session;

    Engine(Config config) {
        this.config = config;
        telemetry = new Telemetry(config);
        timeout = Arguments.timeout(config.timeout());
        span = (config.grace().isZero() ? config.ttl() : config.grace()).toNanos();
        transport = new Transport(loop, config, span, this);
        watchdog = new Watchdog(Validity.margin(span));
        loop.start(this::recover, this::pauseIfIdle);
        lifecycle.open();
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

    /** Closes the current session, which must be open. */
    void closeSession(Runnable then) {
        session.close(then);
    }

    /** Makes the next request open a new session. */
    void forget(Session ended) {
        if (session == ended) {
            session = null;
        }
    }

    /** Returns the holds of the current session that the application has not released. */
    List<SessionHold> openHolds() {
        return session == null ? List.of() : session.holds.all().toList();
    }

    /** Returns the open holds that include a name. */
    Set<SessionHold> openHolds(String name) {
        return session == null ? Set.of() : session.holds.named(name);
    }

    /** Returns whether the client has reached its last phase. Any thread may call it. */
    boolean isStopped() {
        return lifecycle.phase() == Lifecycle.Phase.CLOSED;
    }

    private boolean pauseIfIdle() {
        boolean isIdle = lifecycle.isIdle();
        if (isIdle) {
            transport.pause();
        }
        return isIdle;
    }

    byte[] metadata(Trace trace, boolean candidate) {
        return Request.metadata(config.identity(), trace.bytes(), candidate);
    }

    UnavailableException unavailable(String subject, long waited) {
        String problem = transport.problem();
        return new UnavailableException(subject + ": no response from the cluster within " + Text.duration(waited)
                + (problem.isEmpty() ? "" : ": " + problem));
    }

    /** Reads the loop's state from another thread. A loop that has stopped gives the fallback. */
    <T> T query(Supplier<T> read, T fallback) {
        CompletableFuture<T> result = CompletableFuture.supplyAsync(() -> isStopped() ? fallback : read.get(), loop);
        new Latch(result).awaitUninterruptibly(QUERY_TIMEOUT);
        return result.getNow(fallback);
    }

    void abortAll(Supplier<? extends LockdException> error) {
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
