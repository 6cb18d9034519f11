package io.github.lockd;

import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.concurrent.CancellationException;

/**
 * Runs a scheduled job on only one of the replicas that start it. Call it from a {@code @Scheduled}
 * method or a Quartz job:
 *
 * <pre>{@code
 * private final RunOnce report = client.runOnce("jobs/report", Duration.ofSeconds(50));
 *
 * public void everyMinute() {
 *     report.run(hold -> writeReport(hold.token()));
 * }
 * }</pre>
 *
 * <p>Without {@link #retryFailed}, no replica repeats a run that failed or crashed.
 */
public interface RunOnce {
    /**
     * Returns a copy that waits for the cluster for the given time, which must be shorter than the
     * minimum hold time. The default is half of it, up to the client's timeout. A job that started
     * later could repeat a run that another replica has completed.
     */
    RunOnce timeout(Duration timeout);

    /**
     * Returns a copy whose minimum hold time, which must be positive, applies only after a success.
     * See {@link NamedLock#retryFailed}.
     */
    RunOnce retryFailed();

    /**
     * Returns a copy that stands by for at most the given time while another replica runs the job.
     * The job starts if that run fails, and is skipped if it succeeds or the time elapses. Choose
     * less than the minimum hold time, so that a standby cannot miss a success during an outage.
     *
     * <p>A standby blocks its thread. It waits for an unresponsive cluster for this time or the
     * {@link #timeout}, whichever is longer. A shutdown ends it with {@link ClientClosedException}.
     *
     * @throws IllegalArgumentException unless {@link #retryFailed} was called first
     */
    RunOnce maxWait(Duration maxWait);

    /** Returns a copy whose calls return by the given time. See {@link NamedLock#deadline}. */
    RunOnce deadline(Instant deadline);

    /** Returns a copy that limits the time of a run. See {@link NamedLock#atMost}. */
    RunOnce atMost(Duration limit);

    /** Returns a copy that declares the job's interval. See {@link NamedLock#expectEvery}. */
    RunOnce expectEvery(Duration interval);

    /**
     * Runs the job as in {@link NamedLock#withLock}, unless it is running or has started within the
     * minimum hold time.
     *
     * @return false if the job was skipped
     * @throws UnavailableException if the cluster did not respond in time, so the job did not start
     * @throws LockLostException if the lock was lost while the job ran, or reached its time limit
     * @throws CancellationException if the thread was interrupted for another reason. The interrupt
     *     is preserved.
     */
    <E extends Exception> boolean run(HoldTask<E> job) throws E;

    /**
     * Works like {@link #run}, but runs the job as in {@link NamedLock#callWithLock}. A job that
     * returns a future therefore keeps the lock until the future completes.
     *
     * @return the job's result, which is empty if the job was skipped or returned null
     */
    <T, E extends Exception> Optional<T> call(HoldFunction<T, E> job) throws E;
}
