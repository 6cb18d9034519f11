package io.github.lockd.internal;

import io.github.lockd.internal.net.Loop;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Threads;
import java.util.concurrent.FutureTask;

/** Runs the action with which a nominated waiter prepares to take over. It runs on the loop. */
final class Preparation {
    private final Loop loop;
    private final Runnable action;
    private FutureTask<Void> task;
    private long nominatedAt;

    /** Creates a preparation. {@code action} is null if the waiter is always ready. */
    Preparation(Loop loop, Runnable action) {
        this.loop = loop;
        this.action = action;
    }

    /** Handles the nomination with the given log index, and runs {@code onReady} on the loop. */
    void start(long index, Runnable onReady) {
        boolean isDuplicate = index <= nominatedAt || (task != null && !task.isDone());
        nominatedAt = Math.max(index, nominatedAt);
        if (isDuplicate) {
            return;
        }
        if (action == null) {
            onReady.run();
            return;
        }
        task = new FutureTask<>(() -> {
            try {
                action.run();
                loop.execute(onReady);
            } catch (Throwable e) {
                Log.warn("the preparation for a handover failed; the holder waits until its timeout", e);
            }
        }, null);
        Threads.spawn(task);
    }

    void cancel() {
        FutureTask<Void> canceled = task;
        task = null;
        nominatedAt = 0;
        if (canceled != null) {
            Threads.spawn(() -> canceled.cancel(true)); // an interrupt can block
        }
    }
}
