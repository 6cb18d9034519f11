package io.github.lockd.internal.util;

import java.util.Deque;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** Creates the client's threads, which are all platform daemon threads. */
public final class Threads {
    private static final ThreadPoolExecutor WORKERS = new ThreadPoolExecutor(0, Integer.MAX_VALUE,
            2, TimeUnit.SECONDS, new SynchronousQueue<>(), task -> daemon("lockd-worker", task));

    private Threads() {}

    /** Returns a daemon thread that inherits no thread-local values. */
    public static Thread daemon(String name, Runnable task) {
        Thread thread = new Thread(null, task, name, 0, false);
        thread.setDaemon(true);
        return thread;
    }

    /**
     * Runs a task that may block, without waiting for any other task. If the system cannot start a
     * thread, the task runs as soon as a worker is idle.
     */
    public static void spawn(Runnable task) {
        Backlog.TASKS.add(logFailure(task));
        Backlog.drainOnWorker();
    }

    /** Works like {@link #spawn}, but starts the task ahead of the application's callbacks. */
    public static void spawnUrgently(Runnable task) {
        Backlog.TASKS.addFirst(logFailure(task));
        Backlog.drainOnWorker();
    }

    /** Retries starting a worker for tasks that have none. */
    public static void retrySpawns() {
        if (!Backlog.TASKS.isEmpty()) {
            Backlog.drainOnWorker();
        }
    }

    /** Returns a task that logs an exception instead of throwing it. */
    static Runnable logFailure(Runnable task) {
        return () -> {
            try {
                task.run();
            } catch (Exception e) {
                Log.warn("a callback failed", e);
            }
        };
    }

    /**
     * The tasks that have not started. One worker at a time is on its way to them, and calls the
     * next before it runs a task. A burst of short tasks therefore needs few threads.
     */
    private static final class Backlog {
        static final Deque<Runnable> TASKS = new ConcurrentLinkedDeque<>();
        /** A worker can die on its way, so a call counts only for this long. */
        static final long CALL_TIMEOUT = 100 * Clock.MILLISECOND;
        /** The time until which a worker is expected. */
        static final AtomicLong EXPECTED_UNTIL = new AtomicLong();

        static void drainOnWorker() {
            long now = Clock.now();
            long expected = EXPECTED_UNTIL.get();
            if (now > expected && EXPECTED_UNTIL.compareAndSet(expected, now + CALL_TIMEOUT)) {
                try {
                    WORKERS.execute(Backlog::drain);
                } catch (OutOfMemoryError e) {
                    return; // a loop repeats the call
                }
            }
        }

        static void drain() {
            EXPECTED_UNTIL.set(0);
            for (Runnable task = TASKS.poll(); task != null; task = TASKS.poll()) {
                retrySpawns();
                task.run();
                Thread.interrupted(); // the interrupt of one task must not reach the next
            }
        }
    }
}
