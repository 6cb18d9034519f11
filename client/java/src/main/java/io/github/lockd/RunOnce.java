package io.github.lockd;

import java.time.Duration;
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
 * <p>No replica repeats a run that failed or crashed.
 */
public interface RunOnce {
    /**
     * Returns a copy that waits for the cluster for the given time, which must be shorter than the
     * minimum hold time. The default is half of it, up to the client's timeout. A job that started
     * later could repeat a run that another replica has completed.
     */
    RunOnce timeout(Duration timeout);

    /**
     * Runs the job as in {@link NamedLock#withLock}, unless it is running or has started within the
     * minimum hold time.
     *
     * @return false if the job was skipped
     * @throws UnavailableException if the cluster did not respond in time, so the job did not start
     * @throws LockLostException if the lock was lost while the job ran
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
    default <T, E extends Exception> Optional<T> call(HoldFunction<T, E> job) throws E {
        throw new UnsupportedOperationException("this implementation supports only run");
    }
}
