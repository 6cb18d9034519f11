package io.github.lockd.internal;

import io.github.lockd.SessionState;
import io.github.lockd.Tracer;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Outbox;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/** Calls the application's tracer and session listener without depending on them. */
final class Telemetry {
    private final Tracer tracer;
    private final Consumer<SessionState> sessionListener;
    private final Outbox spans = new Outbox();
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

    /** Exports a span that ends now. {@code start} is a time of the {@link Clock}. */
    void export(String name, Trace trace, String lockName, String outcome, long start, List<Tracer.Link> links) {
        Instant end = Instant.now();
        Tracer.Span span = new Tracer.Span(name, Optional.ofNullable(trace.parent()), lockName, outcome,
                end.minusNanos(Clock.now() - start), end);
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
