package io.github.lockd.internal;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Jvm;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.RateLimit;
import io.github.lockd.internal.util.Threads;
import java.util.Arrays;
import java.util.List;

/**
 * Frees the locks of a client that is still open when the JVM exits.
 *
 * <p>Shutdown hooks run concurrently, and those of the application may still use the locks. This
 * hook therefore closes the client only after all others have ended. The JVM does not list them,
 * but a thread that was running before the exit cannot be one. If any other thread remains, the
 * holds stay valid and are left to expire.
 */
final class ExitHook extends Threads.ClientThread {
    /** The limit of each wait, because the JVM may be waiting only for this hook. */
    private static final long MAX_WAIT = Clock.SECOND;
    private static final RateLimit RECORDINGS = new RateLimit(200 * Clock.MILLISECOND);

    /** The IDs of threads that were running before the exit, in ascending order. */
    private static volatile long[] earlierThreads = {};

    private final Engine engine;
    /** The thread that starts all hooks and then waits for them. */
    private Thread starter;

    ExitHook(Engine engine) {
        super("lockd-exit", null);
        this.engine = engine;
    }

    /** Records the running threads, unless they can include hooks. */
    static void recordThreads() {
        try {
            List<Thread> threads = Jvm.threads();
            if (!Jvm.isExiting()) {
                earlierThreads = threads.stream().mapToLong(Thread::getId).sorted().toArray();
            }
        } catch (SecurityException e) {
            return; // every thread then counts as a hook
        }
    }

    /** Calls {@link #recordThreads} at a rate that does not depend on the number of clients. */
    static void recordThreadsIfDue() {
        if (RECORDINGS.allow()) {
            recordThreads();
        }
    }

    void register() {
        try {
            Runtime.getRuntime().addShutdownHook(this);
        } catch (IllegalStateException | SecurityException e) {
            Log.debug("cannot add a shutdown hook: " + e.getMessage());
        }
    }

    @Override
    public void start() {
        starter = currentThread();
        super.start();
    }

    @Override
    public void run() {
        long deadline = Clock.now() + MAX_WAIT;
        Latch.poll(() -> !usesLocks() || isLastHook(), deadline);
        if (usesLocks() && isLastHook()) {
            engine.shutdown.closeAtExit();
        }
        Latch.poll(() -> engine.query(engine.cleanups::isEmpty, true), Clock.now() + MAX_WAIT);
        engine.telemetry.flush();
        Log.flush();
    }

    private boolean usesLocks() {
        return !engine.closing.deferred.isDone() && engine.query(() -> !engine.openHolds().isEmpty()
                || engine.operations.stream().anyMatch(Operation::isAcquisition), false);
    }

    private boolean isLastHook() {
        boolean haveAllStarted = starter.getState() == State.WAITING;
        return haveAllStarted && Jvm.threads().stream().noneMatch(this::mayRunHook);
    }

    private boolean mayRunHook(Thread thread) {
        if (thread == starter || thread instanceof Threads.ClientThread) {
            return false;
        }
        // A hook can be a virtual thread, of which only the carrier is visible.
        boolean isCarrier = thread.getClass().getSimpleName().equals("CarrierThread");
        return isCarrier || Arrays.binarySearch(earlierThreads, thread.getId()) < 0;
    }
}
