package io.github.lockd.internal;

import io.github.lockd.LeaseRef;
import io.github.lockd.LockInfo;
import io.github.lockd.LockdException;
import io.github.lockd.UnavailableException;
import io.github.lockd.Value;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Request;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.function.Function;

/** An operation that changes a hold with one session command. */
final class Update<T> extends SessionOperation<T> {
    private final Request request;
    private final AbstractHold hold;
    private final Function<Answer, T> convert;
    private Session session;
    private Commands.Command command;

    /** Creates an operation. {@code hold} is null for a lease that is given by its reference. */
    private Update(Engine engine, String verb, String name, Trace trace, Request request, AbstractHold hold,
            Function<Answer, T> convert) {
        super(engine, verb, name, trace);
        this.request = request;
        this.hold = hold;
        this.convert = convert;
    }

    static Update<Void> setValue(SessionHold hold, Value value) {
        Request request = Request.setValue(hold.name(), hold.token(), Ids.NONE, value);
        return new Update<>(hold.engine, "set the value of", hold.name(), hold.engine.telemetry.currentTrace(),
                request, hold, answer -> {
                    if (answer.isGone()) {
                        throw hold.onGone().toException(hold.name());
                    }
                    return null;
                });
    }

    static Update<Void> setLeaseValue(Engine engine, LeaseRef ref, LeaseHold hold, Value value) {
        Request request = Request.setValue(ref.name(), ref.token(), ref.id(), value);
        return new Update<>(engine, "set the value of", ref.name(), engine.telemetry.currentTrace(),
                request, hold, answer -> {
                    if (answer.isGone()) {
                        throw engine.leases.onGone(ref).toException(ref.name());
                    }
                    return null;
                });
    }

    /**
     * Returns an operation whose result is the log index of the nomination, if there is a waiter.
     */
    static Update<OptionalLong> nominate(SessionHold hold, Optional<LockInfo.Waiter> successor, Trace trace) {
        // The cluster looks for the waiter only in the queue of this name.
        List<String> awaited = successor.map(LockInfo.Waiter::names).orElse(List.of());
        String name = hold.names().stream().filter(awaited::contains).findFirst().orElse(hold.name());
        Request request = Request.nominate(name, hold.token(), successor.map(LockInfo.Waiter::session).orElse(0L),
                successor.map(LockInfo.Waiter::seq).orElse(0L));
        return new Update<>(hold.engine, "nominate a successor for", name, trace, request, hold, answer -> {
            if (answer.code() == Codes.NOT_HELD) {
                throw hold.onGone().toException(name);
            }
            return answer.code() == Codes.GONE ? OptionalLong.empty() : OptionalLong.of(answer.reply().index());
        });
    }

    @Override
    void start() {
        engine.backgroundReleases.after(() -> {
            if (isRunning() && !abortIfEnded(hold)) {
                session = engine.session();
                session.join(this);
            }
        });
    }

    @Override
    void onSessionOpen() {
        if (!abortIfEnded(hold)) {
            command = session.commands.send(request, trace, this::onAnswer);
        }
    }

    @Override
    void onSessionLost(End cause) {
        if (command == null) {
            start();
        } else if (!abortIfEnded(hold)) {
            abort(new UnavailableException(subject.get() + ": " + cause.detail()));
        }
    }

    private void onAnswer(Answer answer) {
        session.leave(this);
        try {
            if (answer.code() != Codes.OK && !answer.isGone()) {
                throw answer.rejection(subject.get());
            }
            succeed(convert.apply(answer));
        } catch (LockdException e) {
            fail(e);
        }
    }

    @Override
    void withdraw() {
        if (command != null) {
            session.commands.drop(command);
        }
        if (session != null) {
            session.leave(this);
        }
    }
}
