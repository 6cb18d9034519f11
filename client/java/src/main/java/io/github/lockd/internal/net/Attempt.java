package io.github.lockd.internal.net;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Threads;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.function.Consumer;

/** A connection attempt on a worker thread. Its connection is closed if nobody takes it. */
final class Attempt extends FutureTask<Greeted> {
    final long start = Clock.now();

    private final Consumer<Attempt> onDone;

    private Attempt(Callable<Greeted> connect, Consumer<Attempt> onDone) {
        super(connect);
        this.onDone = onDone;
    }

    /** Starts an attempt. {@code onDone} runs when it ends or is abandoned, and must not block. */
    static Attempt start(Callable<Greeted> connect, Consumer<Attempt> onDone) {
        Attempt attempt = new Attempt(connect, onDone);
        Threads.spawnUrgently(attempt);
        return attempt;
    }

    /** Returns the connection of an attempt that has ended. */
    Greeted result() throws ExecutionException {
        try {
            return get();
        } catch (InterruptedException e) {
            throw new AssertionError("get does not wait for a finished task", e);
        }
    }

    /** Stops the attempt, or closes its connection. */
    void abandon() {
        try {
            if (!cancel(true)) {
                result().connection().close();
            }
        } catch (ExecutionException e) {
            return; // there is no connection
        }
    }

    @Override
    protected void set(Greeted greeted) {
        super.set(greeted);
        if (isCancelled()) {
            greeted.connection().close();
        }
    }

    @Override
    protected void done() {
        onDone.accept(this);
    }
}
