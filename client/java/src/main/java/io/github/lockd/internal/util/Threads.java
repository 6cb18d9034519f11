package io.github.lockd.internal.util;

import java.util.Deque;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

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
            } catch (RuntimeException e) {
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
        static final AtomicBoolean WORKER_CALLED = new AtomicBoolean();

        static void drainOnWorker() {
            if (WORKER_CALLED.compareAndSet(false, true)) {
                try {
                    WORKERS.execute(Backlog::drain);
                } catch (OutOfMemoryError e) {
                    WORKER_CALLED.set(false);
                }
            }
        }

        static void drain() {
            WORKER_CALLED.set(false);
            for (Runnable task = TASKS.poll(); task != null; task = TASKS.poll()) {
                retrySpawns();
                task.run();
                Thread.interrupted(); // the interrupt of one task must not reach the next
            }
        }
    }
}
