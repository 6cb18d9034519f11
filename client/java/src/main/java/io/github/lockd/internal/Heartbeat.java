package io.github.lockd.internal;

import io.github.lockd.SessionState;
import io.github.lockd.internal.net.Loop;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.NavigableMap;
import java.util.TreeMap;
import java.util.concurrent.ThreadLocalRandom;

/** Sends the keepalives of a session, and derives its validity from the responses. */
final class Heartbeat {
    /** Only keepalives can show a waiting client that its node has stopped responding. */
    private static final long WAITING_INTERVAL = 900 * Clock.MILLISECOND;

    final Validity validity;

    private final Engine engine;
    private final Session session;
    private final long period;
    /** The send times of the unconfirmed keepalives, by number. */
    private final NavigableMap<Long, Long> unconfirmed = new TreeMap<>();
    private long lastNumber;
    private long lastSentAt;
    /** The send time of the Open or keepalive that determines the deadline. */
    private long confirmedAt;
    /** The cluster time in the response to that message. */
    private long confirmedClock;
    private Loop.Timer sendTimer;
    private Loop.Timer deadlineTimer;
    private SessionState reported;
    private boolean isPeriodic = true;

    Heartbeat(Engine engine, Session session, long openedAt, long clock) {
        this.engine = engine;
        this.session = session;
        period = Validity.period(engine.span);
        validity = new Validity(openedAt + period);
        confirmedAt = openedAt;
        confirmedClock = clock;
        // A random phase keeps the keepalives of many clients apart.
        lastSentAt = openedAt - ThreadLocalRandom.current().nextLong(engine.span / 10);
    }

    /** Starts the timers. The session is lost at once if it took too long to open. */
    void start() {
        schedule();
        watchDeadline();
    }

    void stop() {
        validity.end();
        sendTimer.cancel();
        if (deadlineTimer != null) {
            deadlineTimer.cancel();
        }
    }

    /** Ends the periodic keepalives. The transport can still test a link with one. */
    void stopSending() {
        isPeriodic = false;
    }

    long confirmedAt() {
        return confirmedAt;
    }

    void send() {
        lastNumber++;
        lastSentAt = Clock.now();
        unconfirmed.put(lastNumber, lastSentAt);
        schedule();
        engine.transport.sendKeepAlive(Request.keepAliveFrame(session.ref(), lastNumber));
    }

    /** Sets the time of the next keepalive. */
    void schedule() {
        if (sendTimer != null) {
            sendTimer.cancel();
        }
        long interval = session.commands.hasQueued() ? Math.min(engine.span / 5, WAITING_INTERVAL) : engine.span / 5;
        sendTimer = engine.loop.at(lastSentAt + interval, this::sendIfValid);
    }

    private void sendIfValid() {
        session.checkValidity(); // after a pause, a keepalive would only prolong a lost session
        if (session.isOpen() && isPeriodic) {
            send();
        }
    }

    void receive(Message.KeepAliveResponse response) {
        Long sentAt = unconfirmed.get(response.number());
        if (response.ended()) {
            session.onEnded();
        } else if (response.renewed() && sentAt != null) {
            unconfirmed.headMap(response.number(), true).clear();
            confirmedAt = sentAt;
            confirmedClock = response.clock();
            validity.extend(sentAt + period);
            engine.transport.recordLatency(Clock.now() - sentAt);
            watchDeadline();
        }
    }

    /** Returns whether a cluster time shows a pause that no local clock has recorded. */
    boolean isFromTheFuture(long clock) {
        long elapsed = Clock.now() - confirmedAt;
        return clock - confirmedClock > elapsed + elapsed / 100 + Validity.margin(engine.span);
    }

    private void watchDeadline() {
        if (deadlineTimer != null) {
            deadlineTimer.cancel();
        }
        long remaining = validity.remaining();
        if (remaining == 0) {
            session.lose(End.UNCONFIRMED);
            return;
        }
        boolean isSafe = remaining > period / 2;
        deadlineTimer = engine.loop.after(isSafe ? remaining - period / 2 : remaining, this::watchDeadline);
        SessionState state = isSafe ? SessionState.ACTIVE : SessionState.JEOPARDY;
        if (state != reported) {
            reported = state;
            engine.telemetry.report(state);
        }
    }
}
