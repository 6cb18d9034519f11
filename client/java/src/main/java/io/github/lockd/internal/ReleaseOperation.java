package io.github.lockd.internal;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.wire.Codes;

/**
 * An operation that frees a lock. It goes on after its caller has left, and while the client is
 * closing.
 */
abstract class ReleaseOperation extends Operation<Void> {
    /** The wait for a release after its deadline, within which a healthy cluster confirms it. */
    private static final long MIN_WAIT = 100 * Clock.MILLISECOND;

    /** The hold, or null for a lease that is given by its reference. */
    private final AbstractHold hold;
    private Runnable unblock = () -> {};
    private boolean isAnswered;
    private boolean isConfirmed;

    ReleaseOperation(Engine engine, String verb, String name, AbstractHold hold) {
        super(engine, verb, name);
        this.hold = hold;
    }

    @Override
    final boolean isRelease() {
        return true;
    }

    /** The caller's deadline ends only the caller's wait. */
    @Override
    final long deadline() {
        return Clock.FOREVER;
    }

    @Override
    final void withdraw() {}

    /** Makes the client's later requests wait for the release. */
    final void orderLaterRequests() {
        unblock = engine.backgroundReleases.begin();
    }

    /** Returns the caller's deadline, as a time of the {@link Clock}. */
    final long callerDeadline() {
        return Math.min(scope.deadlines().deadline(), hold == null ? Clock.FOREVER : hold.deadline());
    }

    /** Lets the caller return at its deadline. */
    final void limitWait() {
        long releaseBy = callerDeadline();
        if (releaseBy != Clock.FOREVER) {
            long late = createdAt - releaseBy;
            limitTo(Math.max(-late, engine.overdueReleases > 0 ? 0 : minimumWait(late)), this::onOverdue);
        }
    }

    /** Nested locks share one minimum. Work that has outlasted it gets a new one. */
    static long minimumWait(long late) {
        return late > 0 && late < MIN_WAIT ? MIN_WAIT - late : MIN_WAIT;
    }

    private void onOverdue() {
        if (!isAnswered) {
            engine.overdueReleases++;
            Runnable ordered = engine.backgroundReleases.begin();
            unblock = () -> {
                engine.overdueReleases--;
                ordered.run();
            };
        }
        returnEarly();
    }

    /** Gives the caller its result without the cluster's response. Any thread may call it. */
    final void returnEarly() {
        End loss = hold == null ? null : hold.loss();
        if (loss == null) {
            result.complete(null);
        } else {
            result.completeExceptionally(loss.toException(hold.name()));
        }
    }

    final void noteConfirmation(Answer answer) {
        isConfirmed = answer.code() == Codes.OK && (hold == null || hold.loss() == null);
    }

    /** Returns whether the cluster has released a valid hold, and so has recorded its result. */
    final boolean isConfirmed() {
        return isConfirmed;
    }

    final void onAnswered() {
        isAnswered = true;
        unblock.run();
    }
}
