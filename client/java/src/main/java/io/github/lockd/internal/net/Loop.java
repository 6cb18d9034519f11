package io.github.lockd.internal.net;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Threads;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.channels.ClosedChannelException;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.util.ArrayDeque;
import java.util.NavigableSet;
import java.util.Queue;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/**
 * The thread that owns a client's state. It never blocks and never runs application code. Only
 * {@link #execute} and {@link #join} may be called from other threads.
 */
public final class Loop implements Executor {
    /**
     * The selector's timeout stops during a suspend, so the loop reads the clock at least this
     * often.
     */
    private static final long MAX_SLEEP = 250 * Clock.MILLISECOND;
    /**
     * The time for tasks in one iteration, so that busy callers cannot delay keepalives. It admits
     * far more requests than an iteration sends. The excess then waits in the session's backlog,
     * and not in the task queue ahead of releases and renewals.
     */
    private static final long MAX_TASK_TIME = 20 * Clock.MILLISECOND;
    private static final int TASKS_PER_CLOCK_READING = 512;

    private final Selector selector;
    private final Queue<Runnable> tasks = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean sleeping = new AtomicBoolean();
    private final NavigableSet<Timer> timers = new TreeSet<>();
    private final Queue<Runnable> deferred = new ArrayDeque<>();
    /** Whether the loop has no thread, although it has not stopped. */
    private final AtomicBoolean paused = new AtomicBoolean();
    private Runnable recover;
    private BooleanSupplier mayPause;
    private volatile Thread thread;
    private long timerCount;
    private boolean stopping;
    private volatile boolean stopped;

    /** Creates a loop that has not started. */
    public Loop() {
        try {
            selector = Selector.open();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /**
     * Starts the thread. {@code recover} runs after an unexpected error, such as a lack of memory.
     * If {@code mayPause} is true after an iteration, the thread ends, and the next task starts
     * another. No timer fires in between.
     */
    public void start(Runnable recover, BooleanSupplier mayPause) {
        this.recover = recover;
        this.mayPause = mayPause;
        startThread();
    }

    private void startThread() {
        thread = Threads.daemon("lockd-loop", this::run);
        thread.start();
    }

    /** Waits until the loop has no thread, or until a time of the {@link Clock}. */
    public void join(long deadline) {
        Threads.join(thread, deadline);
    }

    /**
     * Runs a task on the loop, in order. Once the loop has stopped, the caller runs the task, which
     * must then only report that the client is closed.
     */
    @Override
    public void execute(Runnable task) {
        tasks.add(task);
        if (stopped) {
            runRemainingTasks();
        } else if (sleeping.compareAndSet(true, false)) {
            selector.wakeup();
        } else if (paused.get() && paused.compareAndSet(true, false)) {
            startThread();
        }
    }

    /** Runs an action at a time of the {@link Clock}. */
    public Timer at(long time, Runnable action) {
        Timer timer = new Timer(time, timerCount++, action);
        if (!stopping) {
            timers.add(timer);
        }
        return timer;
    }

    /** Runs an action after a delay in nanoseconds. */
    public Timer after(long delay, Runnable action) {
        return at(Clock.add(Clock.now(), delay), action);
    }

    /** Ends the thread after the current iteration. */
    public void stop() {
        stopping = true;
    }

    /**
     * Runs an action at the end of the current iteration, so that it can batch that iteration's
     * work.
     */
    void defer(Runnable action) {
        deferred.add(action);
    }

    /**
     * Calls {@code onReady} whenever the channel is ready for the operations of the returned key.
     */
    SelectionKey register(SocketChannel channel, Runnable onReady) throws ClosedChannelException {
        return channel.register(selector, SelectionKey.OP_READ, onReady);
    }

    private void run() {
        boolean failed = false;
        while (!stopping) {
            try {
                if (failed) {
                    recover.run();
                    failed = false;
                }
                iterate();
                if (!stopping && mayPause.getAsBoolean() && pause()) {
                    return;
                }
            } catch (IOException | RuntimeException | Error e) {
                // The thread must survive, because it signals the loss of every lock.
                failed = true;
                report(e);
            }
        }
        try {
            selector.close();
        } catch (IOException e) {
            report(e);
        }
        timers.clear();
        stopped = true;
        runRemainingTasks();
    }

    /** Gives up the loop, and returns false if a task has arrived that no other thread will run. */
    private boolean pause() {
        paused.set(true);
        return tasks.isEmpty() || !paused.compareAndSet(true, false);
    }

    private static void report(Throwable error) {
        LockSupport.parkNanos(Clock.MILLISECOND); // the error may repeat
        try {
            Log.warn("internal error", error);
        } catch (OutOfMemoryError e) {
            return;
        }
    }

    private void iterate() throws IOException {
        Thread.interrupted(); // an interrupt would turn every select into a busy wait
        sleeping.set(true);
        long sleep = timers.isEmpty() ? MAX_SLEEP : Math.min(timers.first().time - Clock.now(), MAX_SLEEP);
        if (sleep > 0 && tasks.isEmpty() && deferred.isEmpty()) {
            selector.select(this::dispatch, (sleep + Clock.MILLISECOND - 1) / Clock.MILLISECOND);
        } else {
            selector.selectNow(this::dispatch);
        }
        sleeping.set(false);
        runTasks();
        long now = Clock.now();
        while (!timers.isEmpty() && timers.first().time <= now) {
            timers.pollFirst().action.run();
        }
        while (!deferred.isEmpty()) {
            deferred.remove().run();
        }
        Threads.retrySpawns();
    }

    private void runTasks() {
        long deadline = Clock.now() + MAX_TASK_TIME;
        do {
            for (int i = 0; i < TASKS_PER_CLOCK_READING && !tasks.isEmpty(); i++) {
                tasks.remove().run();
            }
        } while (!tasks.isEmpty() && Clock.now() < deadline);
    }

    private void dispatch(SelectionKey key) {
        sleeping.set(false);
        ((Runnable) key.attachment()).run();
    }

    private synchronized void runRemainingTasks() {
        while (!tasks.isEmpty()) {
            tasks.remove().run();
        }
    }

    /** A scheduled action. */
    public final class Timer implements Comparable<Timer> {
        private final long time;
        private final long order;
        private final Runnable action;

        private Timer(long time, long order, Runnable action) {
            this.time = time;
            this.order = order;
            this.action = action;
        }

        /** Keeps the action from running, unless it has already run. */
        public void cancel() {
            timers.remove(this);
        }

        @Override
        public int compareTo(Timer other) {
            return time != other.time ? Long.compare(time, other.time) : Long.compare(order, other.order);
        }
    }
}
