package io.github.lockd.internal;

import io.github.lockd.internal.util.Clock;
import java.util.concurrent.atomic.AtomicLong;

/**
 * A deadline that any thread can check. Once a check has found it expired, it cannot be extended.
 */
final class Validity {
    private static final long ENDED = 0;

    private final AtomicLong deadline;

    Validity(long deadline) {
        this.deadline = new AtomicLong(deadline);
    }

    /** Returns the time for which a confirmation of the TTL can be relied on. */
    static long period(long ttl) {
        return ttl - ttl / 100 - margin(ttl);
    }

    /** Returns the time that the application has to stop before the cluster can free its locks. */
    static long margin(long ttl) {
        return Math.min(ttl / 10, Clock.SECOND);
    }

    /** Returns the remaining nanoseconds, or 0. */
    long remaining() {
        while (true) {
            long current = deadline.get();
            long remaining = current - Clock.now();
            if (remaining > 0) {
                return remaining;
            } else if (deadline.compareAndSet(current, ENDED)) {
                return 0;
            }
        }
    }

    /** Moves the deadline to a later time, and returns false if it has passed. */
    boolean extend(long later) {
        return remaining() > 0 && deadline.updateAndGet(old -> old == ENDED ? ENDED : Math.max(old, later)) != ENDED;
    }

    void end() {
        deadline.set(ENDED);
    }
}
