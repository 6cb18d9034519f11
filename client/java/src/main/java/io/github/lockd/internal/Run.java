package io.github.lockd.internal;

import io.github.lockd.LockMode;
import io.github.lockd.Value;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.wire.Request;
import java.time.Instant;

/**
 * One call that runs a job.
 *
 * @param spec the options of the call
 * @param startedAt the Unix time in milliseconds that selects the period of all its requests
 */
record Run(LockSpec spec, long startedAt) {
    /**
     * The default wait for an unreachable cluster, before and after a run with a schedule. It lets
     * the call for a job of one minute end before the next call is due.
     */
    static final long DEFAULT_TIMEOUT = 50 * Clock.SECOND;

    /** Returns the run of a call that starts now, or null if the options describe no job. */
    static Run start(LockSpec spec) {
        if (spec.schedule != null) {
            return new Run(spec, spec.schedule.scheduledTime().orElseGet(Instant::now).toEpochMilli());
        }
        boolean isJob = spec.minHold > 0 && (spec.isRunOnce || spec.retriesFailed || spec.jobInterval > 0);
        return isJob ? new Run(spec, System.currentTimeMillis()) : null;
    }

    boolean hasSchedule() {
        return spec.schedule != null;
    }

    /** Returns the nanoseconds within which the cluster must record a success. */
    long timeout() {
        return spec.timeout > 0 ? spec.timeout : DEFAULT_TIMEOUT;
    }

    /** Returns the request that records a success without acquiring the lock. */
    Request completion(long token, long owner) {
        Request.Job job = new Request.Job(false, 0, startedAt, spec.schedule.toString(), 0, token);
        return Request.acquire(new Request.Acquire(spec.names, LockMode.EXCLUSIVE, 0, 0, owner, false, 0, Ids.NONE, 0,
                Value.EMPTY, null, 0, 0, 0, 0, job, null));
    }
}
