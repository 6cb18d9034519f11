package io.github.lockd.internal.util;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * Runs application code in order on its own thread. If that code blocks, the queue fills and
 * further tasks are dropped.
 */
public final class Outbox {
    private static final int CAPACITY = 4096;
    private static final long FLUSH_TIMEOUT = 500 * Clock.MILLISECOND;

    private final ThreadPoolExecutor executor;

    /** Creates an outbox whose thread exists only while it has work. */
    public Outbox(String threadName) {
        executor = new ThreadPoolExecutor(1, 1, 1, TimeUnit.SECONDS, new LinkedBlockingQueue<>(CAPACITY),
                task -> Threads.daemon(threadName, task), new ThreadPoolExecutor.DiscardPolicy());
        executor.allowCoreThreadTimeOut(true);
    }

    /** Queues a task. */
    public void post(Runnable task) {
        try {
            executor.execute(Threads.logFailure(task));
        } catch (OutOfMemoryError e) {
            return; // no thread could be started, and the caller must go on
        }
    }

    /** Waits briefly until the queued tasks have run. */
    public void flush() {
        if (executor.getPoolSize() > 0) {
            CompletableFuture<Void> reached = new CompletableFuture<>();
            post(() -> reached.complete(null));
            new Latch(reached).awaitUninterruptibly(FLUSH_TIMEOUT);
        }
    }
}
