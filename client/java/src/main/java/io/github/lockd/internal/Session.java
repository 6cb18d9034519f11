package io.github.lockd.internal;

import io.github.lockd.SessionState;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Ref;
import io.github.lockd.internal.wire.Request;
import java.util.Comparator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.UUID;

/** One session, from its opening to its end. A session that has ended is never resumed. */
final class Session {
    final Commands commands;
    final SessionHolds holds;

    private final Engine engine;
    private final UUID id = Ids.newPrivate();
    private final Set<SessionOperation<?>> members = new LinkedHashSet<>();
    private Rpc opening;
    private Ref ref;
    private Heartbeat heartbeat;
    private long lastOwner;
    private boolean hasEnded;

    Session(Engine engine) {
        this.engine = engine;
        commands = new Commands(this, engine.transport);
        holds = new SessionHolds(engine);
    }

    /** Returns the ref of a session that has been opened. */
    Ref ref() {
        return ref;
    }

    Validity validity() {
        return heartbeat.validity;
    }

    boolean isOpen() {
        return ref != null && !hasEnded;
    }

    long newOwner() {
        return ++lastOwner;
    }

    /** Adds an operation, which proceeds as soon as the session is open. */
    void join(SessionOperation<?> member) {
        members.add(member);
        if (isOpen()) {
            member.onSessionOpen();
        } else if (opening == null) {
            Request open = Request.open(id, engine.config.ttl().toNanos(), engine.config.grace().toNanos(),
                    engine.metadata(Trace.NONE, false));
            opening = Rpc.sendUrgently(engine, open, member.trace, this::onOpened);
        }
    }

    /** Removes an operation. A session that nobody waits for is not opened. */
    void leave(SessionOperation<?> member) {
        members.remove(member);
        if (ref == null && members.isEmpty()) {
            engine.transport.withdraw(opening);
            engine.forget(this);
        }
    }

    private void onOpened(Answer answer) {
        if (answer.code() != Codes.OK) {
            List.copyOf(members).forEach(member -> member.abort(answer.rejection("open a session")));
            return;
        }
        ref = new Ref(id, answer.reply().index());
        heartbeat = new Heartbeat(engine, this, opening.firstSentAt(), answer.reply().clock());
        heartbeat.start();
        // The members of a lost session rejoin in the order of their cancellations.
        Comparator<Operation<?>> callOrder = Comparator.comparingLong(member -> member.createdAt);
        for (SessionOperation<?> member : members.stream().sorted(callOrder).toList()) {
            if (members.contains(member)) {
                member.onSessionOpen();
            }
        }
    }

    void keepAlive() {
        heartbeat.send();
    }

    /** Lets the session expire. Its holds can be released until then. */
    void stopRenewing() {
        if (isOpen()) {
            heartbeat.stopSending();
        }
    }

    void scheduleKeepAlive() {
        if (isOpen()) {
            heartbeat.schedule();
        }
    }

    /** Ends the session if its deadline has passed. */
    void checkValidity() {
        if (isOpen() && validity().remaining() == 0) {
            lose(End.UNCONFIRMED);
        }
    }

    void onMessage(Message message) {
        checkValidity();
        if (isOpen() && message instanceof Message.Timed timed && heartbeat.isFromTheFuture(timed.clock())) {
            lose(End.expired("the clocks of this machine were paused"));
        }
        if (isOpen()) {
            dispatch(message);
        }
    }

    private void dispatch(Message message) {
        if (message instanceof Message.KeepAliveResponse response && response.session().equals(ref)) {
            heartbeat.receive(response);
        } else if (message instanceof Message.WaitOver event && event.session().equals(ref)) {
            commands.onWaitOver(event);
        } else if (message instanceof Message.Revoked event && event.session().equals(ref)) {
            holds.onRevoked(event, heartbeat.confirmedAt());
        } else if (message instanceof Message.SessionEnded event && event.session().equals(ref)) {
            onEnded();
        } else if (message instanceof Message.Nominated event && event.session().equals(ref)) {
            commands.onNominated(event);
        } else if (message instanceof Message.Throttle event) {
            commands.onThrottle(event);
        } else if (message instanceof Message.SuccessorReady event && event.session().equals(ref)) {
            holds.of(event.token()).forEach(hold -> hold.onSuccessorReady(event.index()));
        }
    }

    /** Handles the cluster's report that the session has ended. */
    void onEnded() {
        end(End.expired("the cluster has ended the session"), 0, () -> {});
    }

    /**
     * Gives up a session that may still be alive, and closes it once its work has had time to stop.
     */
    void lose(End cause) {
        lose(cause, Validity.margin(engine.span));
    }

    /** Gives up a valid session. Work may rely on its deadline, so it is not closed before then. */
    void abandon(End cause) {
        if (isOpen()) {
            lose(cause, validity().remaining() + Validity.margin(engine.span));
        }
    }

    private void lose(End cause, long notice) {
        end(cause, notice, () -> {
            Rpc close = Rpc.send(engine, Request.close(ref, true), Trace.NONE, answer -> {});
            engine.loop.after(engine.config.ttl().toNanos(), () -> engine.transport.withdraw(close));
        });
    }

    private void end(End cause, long notice, Runnable afterWorkHasStopped) {
        if (!isOpen()) {
            return;
        }
        stop();
        if (!holds.isEmpty()) {
            Log.warn("lost the session and its locks: " + cause.detail());
        }
        holds.endAll(cause, notice, afterWorkHasStopped);
        engine.telemetry.report(SessionState.LOST);
        for (SessionOperation<?> member : List.copyOf(members)) {
            if (members.remove(member)) {
                member.onSessionLost(cause);
            }
        }
        commands.onSessionLost();
    }

    /** Closes the session, which releases its locks. */
    void close(Runnable then) {
        stop();
        commands.onSessionLost();
        Rpc.sendUrgently(engine, Request.close(ref, false), Trace.NONE, answer -> then.run());
    }

    private void stop() {
        hasEnded = true;
        heartbeat.stop();
        engine.forget(this);
    }
}
