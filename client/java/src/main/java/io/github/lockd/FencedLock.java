package io.github.lockd;

import java.util.concurrent.locks.Lock;

/**
 * A reentrant {@link Lock} that a thread owns in the whole cluster.
 *
 * <p>If the lock is lost, its owner is interrupted. The owner must still call {@link #unlock},
 * which then throws {@link LockLostException}. So does an attempt to re-enter the lost lock.
 *
 * <p>As with the JDK's locks, the lock stays held if its owner terminates without unlocking it.
 * Conditions are not supported. Even {@link #tryLock()} needs a round trip and respects the queue.
 *
 * <p>{@code tryLock} returns false only if the lock is in use. If the cluster does not respond, it
 * throws {@link UnavailableException} after its time. So that a short time can win a free lock, it
 * waits at least one second for a response, or three if the client has no session yet or is
 * overloaded.
 */
public interface FencedLock extends Lock {
    /**
     * Returns the hold of the current thread, which has the token and the validity deadline.
     *
     * @throws IllegalMonitorStateException if the thread does not own the lock
     */
    Hold hold();

    /**
     * Returns the fencing token of the current thread's hold.
     *
     * @throws IllegalMonitorStateException if the thread does not own the lock
     */
    default long token() {
        return hold().token();
    }

    /**
     * Returns whether the current thread owns the lock and its hold is valid. Each result of false
     * excuses one {@link #unlock}. Once all are excused, the thread can acquire the lock anew.
     */
    boolean isHeldByCurrentThread();

    /** Returns how many calls of {@link #unlock} the current thread owes, even after a loss. */
    int getHoldCount();

    /**
     * Undoes one entry, and releases the lock after the last one. If the cluster does not respond,
     * the release continues in the background.
     *
     * @throws LockLostException from the last call, if the lock had been lost. The client's own
     *     interrupt is cleared.
     * @throws IllegalMonitorStateException if the thread does not own the lock
     */
    @Override
    void unlock();
}
