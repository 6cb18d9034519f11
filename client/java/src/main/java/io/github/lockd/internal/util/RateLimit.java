package io.github.lockd.internal.util;

import java.util.concurrent.atomic.AtomicLong;

/** Allows an action once per interval. It is safe for concurrent use. */
public final class RateLimit {
    private final long interval;
    private final AtomicLong nextAt = new AtomicLong();

    /** Creates a limit. The interval is in nanoseconds. */
    public RateLimit(long interval) {
        this.interval = interval;
    }

    /** Returns whether the action may run now, and then starts the next interval. */
    public boolean allow() {
        long now = Clock.now();
        long next = nextAt.get();
        return now >= next && nextAt.compareAndSet(next, now + interval);
    }
}
