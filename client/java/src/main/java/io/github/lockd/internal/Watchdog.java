package io.github.lockd.internal;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Threads;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.LockSupport;

/**
 * Interrupts the tasks whose holds have ended, and releases the holds of tasks that have
 * ended, if the usual path has failed.
 *
 * <p>That path needs memory, a new thread and a loop that is on time. The watchdog has its
 * thread from the start, and repeats its check until it succeeds.
 */
final class Watchdog {
    private static final long MAX_INTERVAL = 250 * Clock.MILLISECOND;

    private final Set<Interrupter> interrupters = ConcurrentHashMap.newKeySet();
    private final Thread thread = Threads.daemon("lockd-watchdog", this::run);
    private final long interval;
    private volatile boolean isStopped;

    /** Starts a watchdog that checks several times within the margin, which is in nanoseconds. */
    Watchdog(long margin) {
        interval = Math.min(margin / 4, MAX_INTERVAL);
        thread.start();
    }

    void add(Interrupter interrupter) {
        interrupters.add(interrupter);
    }

    void remove(Interrupter interrupter) {
        interrupters.remove(interrupter);
    }

    /** Ends the thread after one more check. */
    void stop() {
        isStopped = true;
        LockSupport.unpark(thread);
    }

    /** Waits for the end of the thread, or until a time of the {@link Clock}. */
    void join(long deadline) {
        Threads.join(thread, deadline);
    }

    private void run() {
        boolean isDone = false;
        while (!isDone) {
            Thread.interrupted(); // an interrupt would turn the wait into a busy one
            LockSupport.parkNanos(interval);
            try {
                boolean isLast = isStopped;
                for (Interrupter interrupter : interrupters) {
                    interrupter.catchUp();
                }
                isDone = isLast;
            } catch (RuntimeException | Error e) {
                continue; // most likely there is no memory, not even for a log message
            }
        }
    }
}
