package io.github.lockd.internal;

import io.github.lockd.internal.util.Threads;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;

/**
 * Interrupts a thread at its deadline and when its hold ends, and takes those interrupts back when
 * the thread is done.
 */
final class Interrupter implements Consumer<End> {
    private static final ThreadLocal<Target> TARGET = new ThreadLocal<>();

    /**
     * Whether the thread has left its task, perhaps with an error that has prevented the release.
     * It is a field, because a call could overflow the stack again.
     */
    volatile boolean hasLeft;

    private final SessionHold hold;
    private final Target target;
    private volatile End cause;
    private volatile boolean isDetached;
    // The target's lock guards these fields.
    private boolean hasFired;
    private boolean hasSignaledEnd;
    private boolean isStopped;
    private boolean isDismissed;

    private Interrupter(SessionHold hold, Target target) {
        this.hold = hold;
        this.target = target;
    }

    /** Registers the current thread as the task of a hold. That thread must call {@link #stop}. */
    static Interrupter start(SessionHold hold) {
        if (TARGET.get() == null) {
            TARGET.set(new Target());
        }
        Interrupter interrupter = new Interrupter(hold, TARGET.get());
        interrupter.target.started++;
        hold.registerTask(Thread.currentThread());
        hold.engine.watchdog.add(interrupter);
        hold.subscribe(interrupter);
        interrupter.watchDeadline();
        return interrupter;
    }

    @Override
    public void accept(End end) {
        if (end.isLoss() || !isForCurrentThread()) {
            cause = end;
            Threads.spawnUrgently(this::fire); // an interrupt closes channels, which can block
        }
    }

    private void watchDeadline() {
        long deadline = hold.deadline();
        hold.at(deadline, () -> {
            if (hold.deadline() > deadline) {
                watchDeadline();
            } else {
                Threads.spawnUrgently(() -> fireAtDeadline(deadline));
            }
        });
    }

    private void fireAtDeadline(long deadline) {
        target.lock.lock();
        try {
            if (!isStopped && !hasLeft && !hasFired) {
                // Nested tasks share a deadline. A second interrupt would hit the cleanup.
                if (target.fired == 0 || target.lastDeadline != deadline) {
                    target.interrupt();
                }
                target.lastDeadline = deadline;
                hasFired = true;
                target.fired++;
            }
        } finally {
            target.lock.unlock();
        }
    }

    private boolean isForCurrentThread() {
        return Thread.currentThread() == target.thread;
    }

    /** Does what the notification or the thread has failed to do. The watchdog calls it. */
    void catchUp() {
        if (hasLeft && !isDetached) {
            hold.startRelease(Trace.NONE);
            unwatch();
        } else if ((cause != null || hold.loss() != null) && target.lock.tryLock()) {
            fireAndUnlock();
        }
    }

    /** Reports that the release has started. */
    void unwatch() {
        hold.engine.watchdog.remove(this);
    }

    /** Stops the interrupter of a thread whose work continues elsewhere. */
    void detach() {
        isDetached = true; // the watchdog may be in the middle of a check
        stop();
        unwatch();
    }

    /**
     * Delivers the interrupt for a lost hold whose thread may never call {@link #stop}. A later or
     * repeated interrupt could reach the next task of a pool.
     */
    void dismiss() {
        fire();
        unwatch();
        target.lock.lock();
        try {
            if (hasFired && !isStopped && !isDismissed) {
                isDismissed = true;
                target.fired--;
            }
        } finally {
            target.lock.unlock();
        }
    }

    private void fire() {
        target.lock.lock();
        fireAndUnlock();
    }

    private void fireAndUnlock() {
        try {
            if (!isStopped && !hasLeft && !hasSignaledEnd) {
                hasSignaledEnd = true;
                target.fired += hasFired ? 0 : 1;
                hasFired = true;
                target.interrupt();
            }
        } finally {
            target.lock.unlock();
        }
    }

    /** Returns the end for which the thread was to be interrupted, or null. */
    End cause() {
        return cause;
    }

    /** Prevents further interrupts for this hold, and returns whether there was one. */
    boolean stop() {
        if (isStopped) { // only this thread writes the field
            return hasFired;
        }
        hold.ended.unsubscribe(this);
        if (--target.started == 0) {
            TARGET.remove();
        }
        target.lock.lock();
        try {
            isStopped = true;
            if (hasFired) {
                target.fired -= isDismissed ? 0 : 1;
                target.retract();
            }
            return hasFired;
        } finally {
            target.lock.unlock();
        }
    }

    /** The interrupts of one thread, which may have several holds. */
    private static final class Target {
        final Thread thread = Thread.currentThread();
        final ReentrantLock lock = new ReentrantLock();
        /** The number of interrupters that have not stopped. Only the thread uses it. */
        int started;
        /** The number of those that have fired and were not dismissed. */
        int fired;
        /** The last deadline at which one of them has fired. */
        long lastDeadline;
        /** Whether the interrupt status was clear before an interrupter set it. */
        boolean ownsStatus;

        void interrupt() {
            ownsStatus |= !thread.isInterrupted();
            thread.interrupt();
        }

        void retract() {
            if (fired > 0) {
                interrupt(); // another hold is lost too, and its work must stop as well
            } else if (ownsStatus) {
                ownsStatus = false;
                Thread.interrupted();
            }
        }
    }
}
