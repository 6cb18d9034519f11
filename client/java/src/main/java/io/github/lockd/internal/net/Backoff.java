package io.github.lockd.internal.net;

import io.github.lockd.internal.util.Clock;
import java.util.concurrent.ThreadLocalRandom;

/** Computes the delays between retries. */
public final class Backoff {
    private static final long FIRST = 25 * Clock.MILLISECOND;
    private static final int MAX_DOUBLINGS = 5;

    private Backoff() {}

    /** Returns 25 ms, doubled for each earlier failure up to 800 ms, and up to a quarter less. */
    public static long delay(int earlierFailures) {
        long delay = FIRST << Math.min(earlierFailures, MAX_DOUBLINGS);
        return delay - ThreadLocalRandom.current().nextLong(delay / 4);
    }
}
