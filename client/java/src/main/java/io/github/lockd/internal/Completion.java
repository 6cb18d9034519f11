package io.github.lockd.internal;

import io.github.lockd.LockdException;
import io.github.lockd.UnavailableException;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Codes;

/**
 * Succeeds once the cluster has recorded the success of a run with a schedule. If the release does
 * not confirm that, it reports the success without the lock, in as many sessions as it takes.
 */
final class Completion extends SessionOperation<Void> {
    private final AbstractHold hold;
    private final ReleaseOperation release;
    private Runnable cleaned = () -> {};
    /** The session of the current report, or null. */
    private Session session;

    Completion(AbstractHold hold, ReleaseOperation release) {
        super(hold.engine, "record the success of", hold.name(), hold.engine.telemetry.currentTrace());
        this.hold = hold;
        this.release = release;
    }

    @Override
    boolean isRelease() {
        return true;
    }

    /** The caller's deadline ends only the caller's wait. */
    @Override
    long deadline() {
        return Clock.FOREVER;
    }

    @Override
    long timeLimit() {
        return hold.run.timeout();
    }

    @Override
    void start() {
        cleaned = engine.cleanups.begin();
        long returnBy = release.callerDeadline();
        if (returnBy != Clock.FOREVER) {
            limitTo(Math.max(returnBy - createdAt, ReleaseOperation.minimumWait(createdAt - returnBy)),
                    () -> result.completeExceptionally(unrecorded("the deadline has passed")));
        }
        release.result.whenComplete((released, error) -> {
            if (isRunning() && release.isConfirmed()) {
                conclude();
            } else {
                joinSession();
            }
        });
    }

    private void joinSession() {
        if (isRunning() && !engine.isStopped()) {
            session = engine.session();
            session.join(this);
        }
    }

    @Override
    void onSessionOpen() {
        session.commands.send(hold.run.completion(hold.token(), session.newOwner()), trace, this::onAnswer);
    }

    @Override
    void onSessionLost(End cause) {
        joinSession();
    }

    private void onAnswer(Answer answer) {
        if (!isRunning() || answer.code() == Codes.SESSION_UNKNOWN) {
            return; // the next session repeats the report
        }
        if (answer.code() == Codes.SKIPPED) {
            conclude();
        } else if (Codes.isMissed(answer.code())) {
            abort(Codes.missed(subject.get(), answer.code(), ""));
        } else {
            abort(answer.rejection(subject.get()));
        }
    }

    private void conclude() {
        succeed(null);
        withdraw();
    }

    /** Leaves a report that has been sent in flight, because a late one still prevents a repeat. */
    @Override
    void withdraw() {
        if (session != null) {
            session.leave(this);
        }
        cleaned.run();
    }

    @Override
    RuntimeException explain(RuntimeException error) {
        return unrecorded(error.getMessage());
    }

    private LockdException unrecorded(String cause) {
        return new UnavailableException("the work of the job " + Text.quote(hold.name())
                + " is done, but its success is not recorded, so it may run again: " + cause);
    }
}
