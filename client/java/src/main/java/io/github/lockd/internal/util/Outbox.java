package io.github.lockd.internal.util;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.LockSupport;

/**
 * Runs application code in order on a worker. If that code blocks, the queue fills and further
 * tasks are dropped.
 */
public final class Outbox {
    private static final int CAPACITY = 4096;
    private static final long FLUSH_TIMEOUT = 500 * Clock.MILLISECOND;
    /** The pause after a batch. Waking a worker for each span would cost more than its export. */
    private static final long BATCH_INTERVAL = 5 * Clock.MILLISECOND;

    /** The first task is the running one. The monitor guards the queue and {@link #hasWorker}. */
    private final Queue<Runnable> tasks = new ArrayDeque<>();
    private boolean hasWorker;

    /** Queues a task. */
    public synchronized void post(Runnable task) {
        if (tasks.size() <= CAPACITY) {
            tasks.add(Threads.logFailure(task));
        }
        if (!hasWorker) {
            spawnIfNeeded();
        }
    }

    /** Waits briefly until the queued tasks have run. */
    public void flush() {
        if (first() != null) {
            CompletableFuture<Void> reached = new CompletableFuture<>();
            post(() -> reached.complete(null));
            new Latch(reached).awaitUninterruptibly(FLUSH_TIMEOUT);
        }
    }

    private void runBatch() {
        try {
            for (Runnable task = first(); task != null; task = first()) {
                try {
                    task.run();
                } finally {
                    removeFirst();
                }
                Thread.interrupted(); // the interrupt of one task must not reach the next
            }
            LockSupport.parkNanos(BATCH_INTERVAL);
        } finally {
            spawnIfNeeded();
        }
    }

    private synchronized Runnable first() {
        return tasks.peek();
    }

    private synchronized void removeFirst() {
        tasks.remove();
    }

    private synchronized void spawnIfNeeded() {
        hasWorker = false; // stays false if there is no memory for the task
        if (!tasks.isEmpty()) {
            Threads.spawn(this::runBatch);
            hasWorker = true;
        }
    }
}
