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

    /** The first task is the running one. The monitor guards the queue and {@link #hasWorker}. */
    private final Queue<Runnable> tasks = new ArrayDeque<>();
    private final long batchInterval;
    private boolean hasWorker;

    /** Creates an outbox that runs each task without a delay. */
    public Outbox() {
        this(0);
    }

    /** Creates an outbox that pauses after each batch. Its owner must flush it at exit. */
    public Outbox(long batchInterval) {
        this.batchInterval = batchInterval;
    }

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
            // A task that another shutdown hook posts can miss the last flush.
            if (batchInterval > 0 && !Jvm.isExiting()) {
                LockSupport.parkNanos(batchInterval);
            }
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
