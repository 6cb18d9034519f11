package io.github.lockd.internal;

import io.github.lockd.WorkResult;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Request;
import java.util.concurrent.CompletableFuture;

/** Frees the lock of a session hold that has ended locally. */
final class Release extends ReleaseOperation {
    private final SessionHold hold;
    private final boolean isBackground;
    private final Trace trace;

    Release(SessionHold hold, boolean isBackground, Trace trace) {
        super(hold.engine, "release", hold.name(), hold);
        this.hold = hold;
        this.isBackground = isBackground;
        this.trace = trace;
    }

    /** Submits the release. A background release has its result at once. */
    Operation<Void> launch() {
        Operation<Void> awaited = hold.submit(this);
        if (isBackground) {
            returnEarly();
        }
        return awaited;
    }

    @Override
    void start() {
        Session session = hold.session;
        session.checkValidity();
        session.holds.remove(hold);
        CompletableFuture<Void> ordered = new CompletableFuture<>();
        engine.backgroundReleases.after(() -> ordered.complete(null));
        if (isBackground) {
            orderLaterRequests();
        } else {
            limitWait();
        }
        Runnable cleaned = engine.cleanups.begin();
        // Only the release that ends a re-entered hold reports a result.
        boolean isLast = session.holds.of(hold.token()).isEmpty();
        WorkResult work = isLast ? hold.resultToReport() : WorkResult.unknown();
        session.holds.onReleaseSent(hold, work);
        Request request = Request.release(hold.name(), hold.token(), work, isLast && hold.hasExceededLimit());
        session.commands.sendRelease(request, trace, false, answer -> {
            session.holds.onReleaseAnswered(hold);
            record(answer);
            noteConfirmation(answer);
            ordered.thenRun(this::conclude);
            onAnswered();
            cleaned.run();
        });
        hold.released.complete(null);
    }

    private void record(Answer answer) {
        if (answer.code() == Codes.OK || hold.loss() != null) {
            return;
        }
        if (!answer.isGone()) { // the hold was valid until its release, so the work was safe
            if (!hold.isCompleted()) { // a Completion records the success, or reports that it cannot
                Log.warn(subject.get() + ": the session was lost before the cluster confirmed the release");
            }
            return;
        }
        hold.recordLateLoss(hold.session.holds.causeOfEnd(hold.token()));
        if (result.isDone()) {
            Log.warn(hold.loss().toException(hold.name()).getMessage());
        }
    }

    private void conclude() {
        End loss = hold.loss();
        if (loss == null) {
            succeed(null);
        } else {
            fail(loss.toException(hold.name()));
        }
    }

    @Override
    RuntimeException explain(RuntimeException error) {
        End loss = hold.loss();
        return loss == null ? error : loss.toException(hold.name());
    }
}
