package io.github.lockd;

import java.util.concurrent.locks.ReadWriteLock;

/**
 * A reentrant {@link ReadWriteLock} in the whole cluster. A reader waits behind a queued writer.
 *
 * <p>The owner of the write lock may acquire the read lock. The cluster then keeps the lock
 * exclusive until both are unlocked. A reader that requests the write lock would wait for itself,
 * so {@code tryLock} returns false and {@code lock} throws {@link IllegalMonitorStateException}.
 */
public interface FencedReadWriteLock extends ReadWriteLock {
    @Override
    FencedLock readLock();

    @Override
    FencedLock writeLock();
}
