package io.github.lockd.internal;

import io.github.lockd.LeaseRef;
import io.github.lockd.LockLostException;
import io.github.lockd.RejectedException;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Request;
import java.time.Duration;

/** Releases a lease. */
final class LeaseRelease extends ReleaseOperation {
    private final LeaseRef ref;
    private final LeaseHold caller;
    private final Request request;
    private final Trace trace;

    /** Creates an operation. {@code caller} is null for a lease that is given by its reference. */
    LeaseRelease(Engine engine, LeaseRef ref, long delay, WorkResult work, LeaseHold caller) {
        super(engine, "release the lease of", ref.name(), caller);
        this.ref = ref;
        this.caller = caller;
        End loss = caller == null ? null : caller.loss();
        boolean hasExpired = loss != null && loss.reason() == LockLostException.Reason.EXPIRED;
        request = Request.releaseLease(ref, delay, work, hasExpired && delay == 0);
        trace = engine.telemetry.currentTrace();
    }

    /** Validates the delay of a release, and returns it in nanoseconds. */
    static long delay(Duration delay) {
        return Arguments.nanos("delay", delay, Duration.ZERO, Arguments.MAX_DURATION);
    }

    @Override
    void start() {
        LeaseHold object = engine.leases.find(ref);
        if (object != null) {
            object.markClosed(); // closing it must not replace a delayed release that fails
        }
        Runnable answered = engine.leases.beginEnding(ref);
        Runnable cleaned = engine.cleanups.begin();
        limitWait();
        engine.backgroundReleases.after(() -> Rpc.send(engine, request, trace, answer -> {
            if (!answer.isFailure() || !answer.isRepeated()) { // else an attempt can still arrive
                answered.run();
            }
            noteConfirmation(answer);
            conclude(answer);
            onAnswered();
            cleaned.run();
        }));
    }

    private void conclude(Answer answer) {
        End loss = caller == null ? null : caller.loss();
        if (answer.code() != Codes.OK && !answer.isGone()) {
            RejectedException rejection = answer.rejection(subject.get());
            if (result.isDone()) { // the caller has left
                Log.warn(rejection.getMessage());
            }
            fail(rejection);
        } else if (loss != null) {
            fail(loss.toException(ref.name()));
        } else if (answer.isGone() && !answer.isRepeated()) {
            fail(engine.leases.onGone(ref).toException(ref.name()));
        } else {
            succeed(null);
        }
    }
}
