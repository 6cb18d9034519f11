package io.github.lockd.internal;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Threads;

/**
 * Flushes the pending releases, spans and log messages of an open client when the JVM exits. It
 * ends no hold, because the application's threads run until the JVM halts.
 */
final class ExitHook {
    private static final long MAX_WAIT = Clock.SECOND;

    final Thread thread = Threads.daemon("lockd-exit", this::flush);

    private final Engine engine;

    ExitHook(Engine engine) {
        this.engine = engine;
    }

    void register() {
        try {
            Runtime.getRuntime().addShutdownHook(thread);
        } catch (IllegalStateException | SecurityException e) {
            Log.debug("cannot add a shutdown hook: " + e.getMessage());
        }
    }

    private void flush() {
        Latch.poll(() -> engine.query(engine.cleanups::isEmpty, true), Clock.now() + MAX_WAIT);
        engine.telemetry.flush();
        Log.flush();
    }
}
