package io.github.lockd.internal;

import io.github.lockd.FencedLock;
import io.github.lockd.Hold;
import io.github.lockd.LockMode;
import io.github.lockd.MissedException;
import io.github.lockd.NotAcquiredException;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Text;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;

/** Implements {@link FencedLock}. Re-entry is counted locally, so it needs no request. */
final class LockView implements FencedLock {
    /** The time for the cluster's own timeout to arrive, which needs no cancellation. */
    private static final long RESPONSE_ALLOWANCE = 100 * Clock.MILLISECOND;
    /** The minimum wait of tryLock for the cluster, so that a short time can win a free lock. */
    private static final long MIN_TIME_LIMIT = Clock.SECOND;
    /** That minimum if the client must first open a session or work through a backlog. */
    private static final long MIN_COLD_TIME_LIMIT = 3 * Clock.SECOND;

    private final LockImpl lock;
    private final LockMode mode;
    private final Ownerships ownerships;

    LockView(LockImpl lock, Ownerships ownerships) {
        this.lock = lock;
        this.ownerships = ownerships;
        mode = lock.spec.mode;
    }

    @Override
    public void lock() {
        if (!reenter()) {
            own(lock.newAcquisition().runUninterruptibly());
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
        try {
            return !waitsForItself() && (reenter() || own(limitedTo(0).newAcquisition().runUninterruptibly()));
        } catch (MissedException e) {
            throw e;
        } catch (NotAcquiredException e) {
            return false;
        }
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        throwIfInterrupted();
        try {
            return !waitsForItself() && (reenter() || own(limitedTo(unit.toNanos(time)).acquire()));
        } catch (MissedException e) {
            throw e;
        } catch (NotAcquiredException e) {
            return false;
        }
    }

    private LockImpl limitedTo(long wait) {
        if (wait > Arguments.MAX_DURATION.toNanos()) {
            return lock.with(copy -> copy.maxWait = Clock.FOREVER); // callers pass Long.MAX_VALUE
        }
        return lock.with(copy -> {
            copy.maxWait = Math.max(wait, 0);
            if (copy.timeout == 0) {
                copy.promptTimeLimit = Math.max(wait + RESPONSE_ALLOWANCE, MIN_TIME_LIMIT);
                copy.timeLimit = Math.max(copy.promptTimeLimit, MIN_COLD_TIME_LIMIT);
            }
        });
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
        return getHoldCount() > 0 && owned().reportHeld();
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
        Ownerships.Ownership ownership = ownerships.findForEntry(lock.names());
        return ownership != null && !ownership.covers(lock.spec);
    }

    /** Enters the current thread's hold again, and returns false if it has none. */
    private boolean reenter() {
        if (waitsForItself()) {
            throw new IllegalMonitorStateException(
                    "the current thread would wait for itself: it holds only a part or a read lock of " + describe());
        }
        Ownerships.Ownership ownership = ownerships.findForEntry(lock.names());
        if (ownership != null) {
            ownership.hold.check();
            if (!ownership.hold.hasOptionsOf(lock.spec)) {
                throw ownership.hold.differentOptionsError();
            }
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
