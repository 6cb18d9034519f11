package io.github.lockd.internal.util;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;

/**
 * Runs application code in order on a worker. If that code blocks, the queue fills and further
 * tasks are dropped.
 */
public final class Outbox {
    private static final int CAPACITY = 4096;
    private static final long FLUSH_TIMEOUT = 500 * Clock.MILLISECOND;

    /** The first task is the running one. The monitor guards the queue. */
    private final Queue<Runnable> tasks = new ArrayDeque<>();

    /** Queues a task. */
    public synchronized void post(Runnable task) {
        if (tasks.size() <= CAPACITY) {
            tasks.add(Threads.logFailure(task));
        }
        if (tasks.size() == 1) {
            Threads.spawn(this::runFirst);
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

    private void runFirst() {
        try {
            first().run();
        } finally {
            advance();
        }
    }

    private synchronized Runnable first() {
        return tasks.peek();
    }

    private synchronized void advance() {
        tasks.remove();
        if (!tasks.isEmpty()) {
            Threads.spawn(this::runFirst);
        }
    }
}
