package io.github.lockd.internal;

import io.github.lockd.internal.net.Call;
import io.github.lockd.internal.net.Transport;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * Numbers the commands of a session, so that each takes effect at most once, and acknowledges them.
 * Acquires for which there is no room wait in a backlog, behind all other commands.
 */
final class Commands {
    /** Half of the cluster's window. The other half is reserved for canceling those commands. */
    private static final int WINDOW = 512;
    private static final int MAX_ACKED_WAITS = 64;

    private final Session session;
    private final Transport transport;
    /** The commands that await a final answer, by seq. */
    private final Map<Long, Command> live = new LinkedHashMap<>();
    /** The seqs whose results the cluster must keep, in ascending order. */
    private final Set<Long> unacked = new LinkedHashSet<>();
    private final AcquireLimit limit = new AcquireLimit();
    /** The Acquires for which the limit or the window has no room. */
    private final Backlog<Command> backlog = new Backlog<>();
    /** The other commands for which the window has no room. */
    private final Set<Command> blocked = new LinkedHashSet<>();
    /** The commands that have given up their seq until their next attempt. */
    private final Set<Command> postponed = new LinkedHashSet<>();
    /** The waits whose outcome the cluster may discard. */
    private final Queue<Long> finishedWaits = new ArrayDeque<>();
    private long nextSeq = 1;
    private long commandCount;
    private int queuedCount;
    private boolean isLost;

    Commands(Session session, Transport transport) {
        this.session = session;
        this.transport = transport;
    }

    /** Sends a command. If the session is lost, its answer is {@link Answer#SESSION_LOST}. */
    Command send(Request request, Trace trace, Consumer<Answer> callback) {
        return submit(new Command(() -> request, trace, callback));
    }

    /** Sends an Acquire, whose callback also receives "queued" and may receive "disk full". */
    Command sendAcquire(Acquisition<?> acquisition, Supplier<Request> request, Consumer<Answer> callback) {
        Command command = new Command(request, acquisition.trace, callback);
        command.acquisition = acquisition;
        return submit(command);
    }

    /**
     * Sends a command that frees a lock. If the cluster rejects it, only the end of the session can
     * free that lock. With {@code outlivesSession}, the command is sent even if the session is
     * lost.
     */
    void sendRelease(Request request, Trace trace, boolean outlivesSession, Consumer<Answer> callback) {
        submit(newRelease(request, trace, outlivesSession, callback));
    }

    /**
     * Undoes an Acquire. The callback receives true if the session has ended first, so that a lease
     * or a minimum hold may remain.
     */
    void cancel(Command target, String name, boolean outlivesSession, Consumer<Boolean> callback) {
        if (target.isSettled || !target.mayTakeEffect()) {
            drop(target);
            callback.accept(false);
            return;
        }
        // The target stays unacknowledged, because the Cancel needs its result.
        stop(target);
        Command cancel = newRelease(Request.cancel(target.seq, name), target.trace, outlivesSession, answer -> {
            drop(target);
            callback.accept(answer.isFailure() || answer.code() == Codes.SESSION_UNKNOWN);
        });
        cancel.usesReserve = unacked.contains(target.seq);
        target.whenNoEffect = () -> {
            if (!cancel.isSettled) {
                drop(cancel);
                drop(target);
                callback.accept(false);
            }
        };
        submit(cancel);
    }

    /** Stops a command. Once the cluster has the acknowledgment, the command cannot take effect. */
    void drop(Command command) {
        if (command.isSettled) {
            return;
        }
        command.isSettled = true;
        stop(command);
        if (command.isAcquire() && command.seq != 0) {
            finishedWaits.add(command.seq);
        }
        if (!command.hasAnswer) {
            finishedWaits.addAll(command.ackedWaits); // the cluster may not have received them
        }
        acknowledge(command);
    }

    /** Returns whether a request waits in a queue. */
    boolean hasQueued() {
        return queuedCount > 0;
    }

    /** Records that the caller of an Acquire has left after {@code waited} nanoseconds. */
    void onGaveUp(Command command, long waited) {
        if (!command.hasAnswer && !command.isSettled) {
            backlog.onGaveUp(waited);
        }
    }

    boolean isThrottled() {
        return limit.isSet();
    }

    void onThrottle(Message.Throttle event) {
        limit.set(event.limit());
        startWaiting();
    }

    void onNominated(Message.Nominated event) {
        Command command = live.get(event.seq());
        if (command != null && command.isAcquire()) {
            command.acquisition.onNominated(event);
        }
    }

    void onWaitOver(Message.WaitOver event) {
        Command command = live.get(event.seq());
        if (command != null) {
            command.hasWaited = true;
            receive(command, new Answer(new Message.Reply(0, 0, event.clock(), event.outcome()), 0, true));
        }
    }

    void onSessionLost() {
        isLost = true;
        List<Command> all = new ArrayList<>(blocked);
        all.addAll(backlog.toList());
        all.addAll(postponed);
        all.addAll(live.values());
        for (Command command : all) {
            if (!command.outlivesSession && !command.isSettled) {
                drop(command);
                command.callback.accept(Answer.SESSION_LOST);
            }
        }
    }

    private Command newRelease(Request request, Trace trace, boolean outlivesSession, Consumer<Answer> callback) {
        Command command = new Command(() -> request, trace, answer -> {
            if (answer.isFailure() && answer != Answer.SESSION_LOST) {
                session.abandon(End.expired(answer.rejection("the cluster rejected a release").getMessage()));
            }
            callback.accept(answer);
        });
        command.isRelease = true;
        command.outlivesSession = outlivesSession;
        return command;
    }

    private Command submit(Command command) {
        if (isLost && !command.outlivesSession) {
            command.isSettled = true;
            command.callback.accept(Answer.SESSION_LOST);
        } else if (command.isAcquire() && !(backlog.isEmpty() && hasRoomForAcquire())) {
            backlog.add(command, command.acquisition.spec.names, command.number, Clock.now());
            startWaiting(); // the backlog may contain only postponed requests for other locks
            if (command.isBacklogged()) {
                command.acquisition.onBacklogged();
            }
        } else if (command.usesReserve || (blocked.isEmpty() && hasRoom())) {
            start(command);
        } else {
            blocked.add(command);
        }
        return command;
    }

    private void start(Command command) {
        command.seq = nextSeq++;
        command.ackedWaits = new ArrayList<>();
        while (!finishedWaits.isEmpty() && command.ackedWaits.size() < MAX_ACKED_WAITS) {
            command.ackedWaits.add(finishedWaits.remove());
        }
        live.put(command.seq, command);
        unacked.add(command.seq);
        if (command.isAcquire()) {
            limit.onStarted();
        }
        transport.send(command);
    }

    private void stop(Command command) {
        transport.withdraw(command);
        backlog.remove(command);
        blocked.remove(command);
        postponed.remove(command);
        if (live.remove(command.seq) != null && command.isQueued) {
            queuedCount--;
        }
    }

    private void acknowledge(Command command) {
        if (unacked.remove(command.seq) && command.isAcquire()) {
            limit.onFinished(command.hasAnswer);
        }
        startWaiting();
    }

    private void startWaiting() {
        while (!blocked.isEmpty() && hasRoom()) {
            Command next = blocked.iterator().next();
            blocked.remove(next);
            start(next);
        }
        while (backlog.hasNext() && hasRoomForAcquire() && session.isOpen()) {
            start(backlog.take(Clock.now()));
        }
        if (backlog.isEmpty()) {
            limit.clearIfIdle();
        }
    }

    private boolean hasRoomForAcquire() {
        return limit.hasRoom() && hasRoom();
    }

    private boolean hasRoom() {
        return nextSeq - acked() <= WINDOW;
    }

    private long acked() {
        return (unacked.isEmpty() ? nextSeq : unacked.iterator().next()) - 1;
    }

    private void receive(Command command, Answer answer) {
        if (answer.code() == Codes.SESSION_UNKNOWN && !isLost) {
            session.onEnded();
            if (!live.containsKey(command.seq)) {
                return;
            }
        }
        if (answer.code() == Codes.MOVE) { // a Cancel also reports the outcome of its target
            session.holds.onMove(answer.reply().outcome().token());
        }
        if (answer.code() == Codes.QUEUED && command.isAcquire()) {
            park(command);
        } else if (!(command.isAcquire() && answer.isFailure() && answer.isRepeated())) {
            command.hasAnswer = !answer.isFailure();
            drop(command);
        } // Otherwise another attempt can still be granted, and the caller cancels the command.
        command.callback.accept(answer);
    }

    /** Keeps a command that the cluster postpones from holding back the releases behind it. */
    private void postpone(Command command, Message.Failure failure) {
        if (command.isRelease || command.isQueued) {
            return;
        }
        if (!command.mayTakeEffect()) {
            live.remove(command.seq);
            postponed.add(command);
            finishedWaits.addAll(command.ackedWaits);
            command.ackedWaits = List.of();
            if (command.isAcquire()) { // later requests for its lock must not overtake it
                backlog.suspend(command, command.acquisition.spec.names, command.number, Clock.now());
            }
            acknowledge(command);
            command.seq = 0;
        } else if (command.isAcquire() && failure.code() == Codes.DISK_FULL) {
            command.callback.accept(new Answer(failure, 0, true)); // only a Cancel frees its seq
        }
    }

    private void park(Command command) {
        command.hasAnswer = true;
        command.hasWaited = true;
        transport.park(command);
        acknowledge(command);
        if (!command.isQueued) {
            command.isQueued = true;
            queuedCount++;
            session.scheduleKeepAlive();
        }
    }

    /** One command of the session. */
    final class Command extends Call {
        private final long number = ++commandCount;
        private final Supplier<Request> request;
        private final Trace trace;
        private final Consumer<Answer> callback;
        private long seq;
        private List<Long> ackedWaits = List.of();
        private Acquisition<?> acquisition; // null unless the command is an Acquire
        private Runnable whenNoEffect = () -> {};
        private boolean isRelease;
        private boolean outlivesSession;
        private boolean usesReserve;
        private boolean isQueued;
        private boolean hasWaited;
        private boolean hasAnswer;
        private boolean isSettled;

        private Command(Supplier<Request> request, Trace trace, Consumer<Answer> callback) {
            this.request = request;
            this.trace = trace;
            this.callback = callback;
        }

        private boolean isAcquire() {
            return acquisition != null;
        }

        boolean isBacklogged() {
            return backlog.contains(this) && !postponed.contains(this);
        }

        /** Returns whether the request is known to have been in a queue. */
        boolean hasWaited() {
            return hasWaited;
        }

        @Override
        protected byte[] frame(long id) {
            return request.get().frame(id, trace.bytes(), new Request.Header(session.ref(), seq, acked(), ackedWaits));
        }

        @Override
        protected void onResponse(Message.Response response, long sentAt) {
            receive(this, new Answer(response, sentAt, isRepeated()));
        }

        @Override
        protected void onPostponed(Message.Failure failure) {
            postpone(this, failure);
        }

        @Override
        protected void onNoEffect() {
            whenNoEffect.run();
        }

        @Override
        protected void resume(Transport via) {
            if (!postponed.remove(this)) {
                via.send(this);
            } else if (isAcquire()) {
                backlog.resume(this);
                startWaiting();
                if (isBacklogged()) {
                    acquisition.onBacklogged();
                }
            } else {
                submit(this);
            }
        }

        @Override
        protected void onFailure(Message.Failure failure) {
            receive(this, new Answer(failure, 0, mayTakeEffect()));
        }
    }
}
