package io.github.lockd.internal.util;

import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** Creates the client's threads, which are all platform daemon threads. */
public final class Threads {
    /** The time for which a worker waits for another task while a client is open. */
    private static final long IDLE_TIME = 2 * Clock.SECOND;
    /** The wait for threads that a callback or a name lookup may be blocking. */
    private static final long JOIN_TIMEOUT = 500 * Clock.MILLISECOND;
    /** The workers, which all clients share. */
    private static final ThreadPoolExecutor WORKERS = new ThreadPoolExecutor(0, Integer.MAX_VALUE,
            0, TimeUnit.SECONDS, new SynchronousQueue<>(), task -> tracked("lockd-worker", task));

    // The class's monitor guards these fields.
    private static final Set<Thread> TRACKED = Collections.newSetFromMap(new WeakHashMap<>());
    private static int openClients;

    private Threads() {}

    /** Records that a client is open. */
    public static synchronized void retain() {
        openClients++;
        WORKERS.setKeepAliveTime(IDLE_TIME, TimeUnit.NANOSECONDS);
    }

    /** Undoes {@link #retain}. Without an open client, a worker ends as soon as it is idle. */
    public static synchronized void release() {
        openClients--;
        if (openClients == 0) {
            WORKERS.setKeepAliveTime(0, TimeUnit.NANOSECONDS);
        }
    }

    /** Waits briefly for the {@linkplain #tracked tracked} threads, unless a client is open. */
    public static void joinUnused() {
        long deadline = Clock.now() + JOIN_TIMEOUT;
        for (List<Thread> left = unused(); !left.isEmpty() && Clock.now() < deadline; left = unused()) {
            left.forEach(thread -> join(thread, deadline));
        }
    }

    private static synchronized List<Thread> unused() {
        return openClients > 0 ? List.of()
                : TRACKED.stream().filter(thread -> thread.isAlive() && thread != Thread.currentThread()).toList();
    }

    /** Waits for a thread until a time of the {@link Clock}, and preserves an interrupt. */
    public static void join(Thread thread, long deadline) {
        boolean interrupted = false;
        while (thread.isAlive() && Clock.now() < deadline) {
            try {
                TimeUnit.NANOSECONDS.timedJoin(thread, deadline - Clock.now());
            } catch (InterruptedException e) {
                interrupted = true;
            }
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Returns a {@link #daemon} for which {@link #joinUnused} waits. */
    public static synchronized Thread tracked(String name, Runnable task) {
        Thread thread = daemon(name, task);
        TRACKED.add(thread);
        return thread;
    }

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
