package io.github.lockd.internal;

import io.github.lockd.FencedLock;
import io.github.lockd.Hold;
import io.github.lockd.LockMode;
import io.github.lockd.NotAcquiredException;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Text;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;

/** Implements {@link FencedLock}. Re-entry is counted locally, so it needs no request. */
final class LockView implements FencedLock {
    private final LockImpl lock;
    private final LockMode mode;
    private final Ownerships ownerships;

    LockView(LockImpl lock, Ownerships ownerships) {
        this.lock = lock.with(copy -> copy.maxWait = Clock.FOREVER);
        this.ownerships = ownerships;
        mode = lock.spec.mode;
    }

    @Override
    public void lock() {
        if (!reenter()) {
            own(lock.newAcquisition().submit().join());
        }
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        throwIfInterrupted();
        if (!reenter()) {
            own(lock.acquire());
        }
    }

    @Override
    public boolean tryLock() {
        LockImpl immediate = lock.maxWait(Duration.ZERO);
        try {
            return !waitsForItself() && (reenter() || own(immediate.newAcquisition().submit().join()));
        } catch (NotAcquiredException e) {
            return false;
        }
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        throwIfInterrupted();
        Duration wait = Duration.ofNanos(unit.toNanos(time));
        // Callers pass Long.MAX_VALUE to mean no limit.
        LockImpl timed = wait.compareTo(Arguments.MAX_DURATION) > 0 ? lock : lock.maxWait(wait);
        try {
            return !waitsForItself() && (reenter() || own(timed.acquire()));
        } catch (NotAcquiredException e) {
            return false;
        }
    }

    @Override
    public void unlock() {
        Ownerships.Ownership ownership = owned();
        ownership.entries.compute(mode, (key, count) -> count == 1 ? null : count - 1);
        if (ownership.entries.isEmpty()) {
            try {
                ownerships.remove(ownership);
                Tasks.finish(ownership.hold, ownership.interrupter, null);
            } finally {
                ownership.interrupter.hasLeft = true;
            }
        }
    }

    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a lockd lock has no conditions");
    }

    @Override
    public Hold hold() {
        return owned().hold;
    }

    @Override
    public boolean isHeldByCurrentThread() {
        return getHoldCount() > 0 && hold().isHeld();
    }

    @Override
    public int getHoldCount() {
        Ownerships.Ownership ownership = ownerships.find(lock.names());
        return ownership != null && ownership.covers(lock.spec) ? ownership.entries.getOrDefault(mode, 0) : 0;
    }

    @Override
    public String toString() {
        return "FencedLock" + lock.names();
    }

    private Ownerships.Ownership owned() {
        if (getHoldCount() == 0) {
            throw new IllegalMonitorStateException("the current thread does not own " + describe());
        }
        return ownerships.find(lock.names());
    }

    private boolean waitsForItself() {
        Ownerships.Ownership ownership = ownerships.find(lock.names());
        return ownership != null && !ownership.covers(lock.spec);
    }

    /** Enters the current thread's hold again, and returns false if it has none. */
    private boolean reenter() {
        if (waitsForItself()) {
            throw new IllegalMonitorStateException(
                    "the current thread would wait for itself: it holds only a part or a read lock of " + describe());
        }
        Ownerships.Ownership ownership = ownerships.find(lock.names());
        if (ownership != null) {
            ownership.hold.check();
            ownership.entries.merge(mode, 1, Math::addExact);
        }
        return ownership != null;
    }

    private boolean own(Hold granted) {
        Ownerships.Ownership ownership = ownerships.add((SessionHold) granted);
        ownership.entries.put(mode, 1);
        if (!granted.isHeld()) {
            unlock(); // throws the cause
        }
        return true;
    }

    private String describe() {
        return "the lock " + Text.quote(lock.spec.name());
    }

    private static void throwIfInterrupted() throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
    }
}
