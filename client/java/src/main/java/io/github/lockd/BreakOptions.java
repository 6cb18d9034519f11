package io.github.lockd;

import io.github.lockd.internal.util.Arguments;
import java.time.Duration;

/**
 * The options of {@link LockdClient#breakLock}.
 *
 * @param operator the name to record, or empty for the client's identity
 * @param reason the reason to record
 * @param grace how long the holder may keep working
 * @param immediate whether the lock is freed at once, although its holder may still be working
 */
public record BreakOptions(String operator, String reason, Duration grace, boolean immediate) {
    /** Validates the options. */
    public BreakOptions {
        Arguments.text("operator", operator, 256);
        Arguments.text("reason", reason, 1024);
        Arguments.nanos("grace", grace, Duration.ZERO, immediate ? Duration.ZERO : Arguments.MAX_DURATION);
    }

    /**
     * Returns options for a safe break. The lock is granted again when the holder releases it, or
     * after both the grace period and the holder's TTL.
     */
    public static BreakOptions graceful(Duration grace, String reason) {
        return new BreakOptions("", reason, grace, false);
    }

    /** Returns options that free the lock at once. That is safe only with fencing. */
    public static BreakOptions immediately(String reason) {
        return new BreakOptions("", reason, Duration.ZERO, true);
    }

    /** Returns a copy with the operator's name. */
    public BreakOptions withOperator(String name) {
        return new BreakOptions(name, reason, grace, immediate);
    }
}
