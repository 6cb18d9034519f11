package io.github.lockd.internal;

import io.github.lockd.ErrorKind;
import io.github.lockd.NotAcquiredException;
import io.github.lockd.SessionState;
import io.github.lockd.Tracer;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Outbox;
import java.time.Instant;
import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/** Calls the application's tracer and session listener without depending on them. */
final class Telemetry {
    /** The pause after a batch. Waking a worker for each span would cost more than its export. */
    private static final long BATCH_INTERVAL = 5 * Clock.MILLISECOND;

    private final Tracer tracer;
    private final Consumer<SessionState> sessionListener;
    private final Outbox spans = new Outbox(BATCH_INTERVAL);
    private final Outbox states = new Outbox();
    private final AtomicBoolean hasWarned = new AtomicBoolean();

    Telemetry(Config config) {
        tracer = config.tracer();
        sessionListener = config.sessionListener();
    }

    boolean isTracing() {
        return tracer != null;
    }

    /** Returns the trace context of the calling thread, which must not be the loop. */
    Trace currentTrace() {
        try {
            String parent = tracer == null ? null : tracer.traceParent();
            return parent == null || parent.isEmpty() ? Trace.NONE : Trace.parse(parent);
        } catch (Throwable e) { // a release must go on
            if (!hasWarned.getAndSet(true)) {
                Log.warn("the tracer failed; sending requests without a trace context", e);
            }
            return Trace.NONE;
        }
    }

    /** Exports a wait that ends now. {@code error} is null if the lock was granted. */
    void exportWait(Trace trace, String lockName, Throwable error, long start, List<Tracer.Link> links) {
        String outcome = "acquired";
        String errorType = null;
        if (error instanceof NotAcquiredException) {
            outcome = "not_acquired";
        } else if (error != null) {
            outcome = "error";
            boolean isCanceled = error instanceof CancellationException || error instanceof InterruptedException;
            errorType = ErrorKind.of(error).map(Telemetry::lowercase).orElse(isCanceled ? "canceled" : "_OTHER");
        }
        export("lockd.lock.wait", trace, lockName, outcome, errorType, start, links);
    }

    /** Exports a hold that ends now. {@code isLost} includes a release during a break. */
    void exportHold(Trace trace, String lockName, WorkResult.Outcome outcome, boolean isLost, long start) {
        String errorType = null;
        if (isLost) {
            errorType = "lost";
        } else if (outcome == WorkResult.Outcome.FAILED || outcome == WorkResult.Outcome.INTERRUPTED) {
            errorType = lowercase(outcome);
        }
        export("lockd.lock.hold", trace, lockName, lowercase(outcome), errorType, start, List.of());
    }

    private static String lowercase(Enum<?> constant) {
        return constant.name().toLowerCase(Locale.ROOT);
    }

    /** Exports a span that ends now. {@code start} is a time of the {@link Clock}. */
    private void export(String name, Trace trace, String lockName, String outcome, String errorType, long start,
            List<Tracer.Link> links) {
        Instant end = Instant.now();
        Tracer.Span span = new Tracer.Span(name, Optional.ofNullable(trace.parent()), lockName, outcome,
                Optional.ofNullable(errorType), end.minusNanos(Clock.now() - start), end);
        spans.post(links.isEmpty() ? () -> tracer.export(span) : () -> tracer.export(span, links));
    }

    void report(SessionState state) {
        if (sessionListener != null) {
            states.post(() -> sessionListener.accept(state));
        }
    }

    void flush() {
        spans.flush();
    }
}
