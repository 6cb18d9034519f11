package io.github.lockd;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;

/** Connects the client to a tracing library, such as OpenTelemetry. */
@FunctionalInterface
public interface Tracer {
    /**
     * Returns the W3C {@code traceparent} of the current span, or null if there is none. The client
     * calls it on the thread that starts a request, and the nodes' spans join that trace.
     */
    String traceParent();

    /**
     * Receives each wait and hold after it has ended, for a span or a timer. The calls are made one
     * at a time, in batches that are a few milliseconds apart. If 4,096 spans are waiting, further
     * ones are dropped.
     */
    default void export(Span span) {}

    /**
     * Receives a sampled wait that traced holds have blocked, in place of {@link #export(Span)}.
     * The cluster reports those holds at the grant and at the end of {@link NamedLock#maxWait}. The
     * default implementation drops the links.
     */
    default void export(Span span, List<Link> links) {
        export(span);
    }

    /**
     * A hold that has blocked a wait.
     *
     * @param traceParent the W3C {@code traceparent} of the holder
     * @param token the hold's token, for the attribute {@code lockd.token}
     * @param blocked its share of the wait, for {@code lockd.blocked_seconds}
     */
    record Link(String traceParent, long token, Duration blocked) {}

    /**
     * A finished wait or hold.
     *
     * @param name {@code lockd.lock.wait} or {@code lockd.lock.hold}
     * @param traceParent the result of {@link Tracer#traceParent} when the lock was requested
     * @param lockName the first name of the lock, for the attribute {@code lockd.lock.name}
     * @param outcome the value for {@code lockd.outcome}. A wait has {@code acquired}, {@code
     *     not_acquired} or {@code error}, and a hold has its {@link WorkResult.Outcome} in
     *     lowercase.
     * @param errorType the value for {@code error.type}, which is present if the span has failed
     * @param start the start time
     * @param end the end time
     */
    record Span(String name, Optional<String> traceParent, String lockName, String outcome,
            Optional<String> errorType, Instant start, Instant end) {}
}
