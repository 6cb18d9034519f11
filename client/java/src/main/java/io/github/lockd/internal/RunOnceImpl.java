package io.github.lockd.internal;

import io.github.lockd.Hold;
import io.github.lockd.HoldFunction;
import io.github.lockd.HoldTask;
import io.github.lockd.MissedException;
import io.github.lockd.RunOnce;
import io.github.lockd.Schedule;
import io.github.lockd.SkippedException;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Text;
import java.time.Duration;
import java.time.Instant;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CancellationException;

/** Implements {@link RunOnce}. */
record RunOnceImpl(LockImpl lock) implements RunOnce {
    RunOnceImpl {
        lock.checkJobOptions();
    }

    static RunOnce of(LockImpl plain, Schedule schedule) {
        return new RunOnceImpl(plain.every(schedule).with(copy -> {
            copy.isRunOnce = true;
            copy.isStandby = true;
            copy.timeLimit = Run.DEFAULT_TIMEOUT;
        }));
    }

    static RunOnce of(LockImpl plain, Duration minHold) {
        LockImpl lock = plain.minHold(minHold).maxWait(Duration.ZERO).with(copy -> copy.isRunOnce = true);
        long half = lock.spec.minHold / 2;
        return new RunOnceImpl(lock.with(copy -> copy.timeLimit = Math.min(half, lock.engine.timeout)));
    }

    @Override
    public RunOnce timeout(Duration timeout) {
        long nanos = Arguments.positive("timeout", timeout);
        if (lock.spec.minHold > 0 && nanos >= lock.spec.minHold) {
            throw new InvalidArgumentException("invalid timeout " + timeout + ": must be below minHold");
        }
        return new RunOnceImpl(lock.timeout(timeout));
    }

    @Override
    public RunOnce attempts(int attempts) {
        return new RunOnceImpl(lock.attempts(attempts));
    }

    @Override
    public RunOnce retryFailed() {
        return new RunOnceImpl(lock.retryFailed());
    }

    @Override
    public RunOnce maxWait(Duration maxWait) {
        if (lock.spec.schedule != null) {
            return new RunOnceImpl(lock.maxWait(maxWait));
        }
        LockImpl waiting = lock.maxWait(maxWait).with(copy -> copy.isStandby = copy.maxWait > 0);
        if (waiting.spec.isStandby && !lock.spec.retriesFailed) {
            throw new InvalidArgumentException("maxWait must follow retryFailed, or the job would run twice");
        }
        return new RunOnceImpl(waiting);
    }

    @Override
    public RunOnce deadline(Instant deadline) {
        return new RunOnceImpl(lock.deadline(deadline));
    }

    @Override
    public RunOnce atMost(Duration limit) {
        return new RunOnceImpl(lock.atMost(limit));
    }

    @Override
    public RunOnce expectEvery(Duration interval) {
        return new RunOnceImpl(lock.expectEvery(interval));
    }

    @Override
    public <E extends Exception> boolean run(HoldTask<E> job) throws E {
        Objects.requireNonNull(job, "job");
        HoldFunction<Boolean, E> function = hold -> {
            job.run(hold);
            return true;
        };
        return call(function).isPresent();
    }

    @Override
    public <T, E extends Exception> Optional<T> call(HoldFunction<T, E> job) throws E {
        Objects.requireNonNull(job, "job");
        try {
            Optional<Hold> hold = acquire();
            if (hold.isEmpty()) {
                Log.debug("skipping " + Text.quote(lock.spec.name()) + ", which is running or has just run");
                return Optional.empty();
            }
            return Optional.ofNullable(Tasks.call((SessionHold) hold.get(), job));
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            String message = "the job " + Text.quote(lock.spec.name()) + " was interrupted";
            throw (CancellationException) new CancellationException(message).initCause(e);
        }
    }

    /** Returns the job's hold, or an empty result for an ordinary skip. */
    private Optional<Hold> acquire() throws InterruptedException {
        if (lock.spec.schedule == null) {
            return lock.forTask().tryAcquire();
        }
        try {
            return Optional.of(acquireInPeriod());
        } catch (SkippedException e) {
            return Optional.empty();
        }
    }

    /** Follows a period that is over with the current one, whose call may have been dropped. */
    private Hold acquireInPeriod() throws InterruptedException {
        try {
            return lock.forTask().acquire();
        } catch (MissedException e) {
            if (!e.isPeriodOver()) {
                throw e;
            }
            Log.warn("the job missed a period, and continues with the current one: " + e.getMessage());
            return lock.every(lock.spec.schedule.at(Instant.now())).forTask().acquire();
        }
    }

    @Override
    public String toString() {
        return "RunOnce" + lock.names();
    }
}
