package io.github.lockd;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.concurrent.CompletableFuture;

/**
 * One grant of a lock. Any thread may use and close a hold.
 *
 * <p>A hold is valid until a deadline, which the client's keepalives extend. The deadline is
 * earlier than the time at which the cluster can grant the lock again, and not later than the
 * {@linkplain NamedLock#atMost time limit}. A hold that has ended never becomes valid again.
 */
public interface Hold extends AutoCloseable {
    /** Returns the names of the lock. The item of a pool has the name {@code POOL/ITEM}. */
    List<String> names();

    /**
     * Returns the item that a pool has granted, without the name of the pool. It is empty for any
     * other hold, and for a lease that was obtained by its reference.
     */
    default String item() {
        return "";
    }

    /**
     * Returns the count of the pool that has granted the {@link #item}, or 0 if its items are
     * listed. Use it to map keys to shards. All running shards of a pool have the same count.
     */
    default int poolCount() {
        return 0;
    }

    /**
     * Returns the fencing token. Send it with every write, so that a resource can reject stale
     * ones.
     */
    long token();

    /**
     * Returns the lowest token with which the lock is held. It equals the token of an exclusive
     * hold.
     */
    long floor();

    /** Returns the lowest granted slot of a semaphore, counted from 0. */
    OptionalInt slot();

    /** Returns how the previous hold of the lock ended. */
    PreviousHold previous();

    /**
     * Returns whether the hold is valid. It reads the clock, so it is correct even after a pause.
     */
    boolean isHeld();

    /** Returns the time until the validity deadline, or zero if the hold has ended. */
    Duration validFor();

    /**
     * Returns the validity deadline as a wall-clock time, which may jump. Prefer {@link #validFor}.
     */
    default Instant validUntil() {
        Instant now = Instant.now();
        return now.plus(validFor());
    }

    /** Returns the time until the {@linkplain NamedLock#deadline deadline}, if there is one. */
    default Optional<Duration> timeLeft() {
        return Optional.empty();
    }

    /**
     * Returns normally if the work may continue.
     *
     * @throws LockLostException if the hold was lost or released
     * @throws DeadlineExceededException if the caller's deadline has passed
     */
    void check();

    /**
     * Restarts the timer of {@link NamedLock#atMost}, without blocking or sending a request. It has
     * no effect if the hold has no limit or the limit has passed.
     */
    default void progress() {}

    /** Waits for at most the given time, and returns whether the hold has ended. */
    boolean awaitEnd(Duration timeout) throws InterruptedException;

    /**
     * Returns a future that completes with the cause when the hold is lost. It does not complete if
     * the hold is released first. The hold keeps the future until that future is canceled.
     */
    CompletableFuture<LockLostException> onLoss();

    /** Returns the break of this hold, if an operator has started one. */
    Optional<Break> pendingBreak();

    /**
     * Returns a future that completes when an operator starts to break the hold. The hold stays
     * valid for the break's grace period, or a lease for its TTL, as {@link #validFor} reports.
     */
    CompletableFuture<Break> onBreak();

    /**
     * Replaces the value of the hold.
     *
     * @throws LockLostException if the hold has ended
     */
    void setValue(Value value) throws InterruptedException;

    /** Starts {@link #setValue} without blocking. */
    CompletableFuture<Void> setValueAsync(Value value);

    /** Sets the result that the release records, unless the hold is lost. */
    void setResult(WorkResult result);

    /**
     * Selects the waiter that receives this exclusive lock at its release.
     *
     * @return false if that request is no longer waiting
     */
    boolean nominate(LockInfo.Waiter successor) throws InterruptedException;

    /**
     * Nominates the first waiter, waits until it has {@linkplain NamedLock#prepare prepared} or the
     * timeout has elapsed, and releases the lock. After an interrupt, the lock is still held.
     *
     * <p>If a blocking task runs under the hold on another thread, that task is interrupted and
     * releases the lock when it returns. Stop any other work first.
     *
     * @return false, without releasing the lock, if there is no waiter
     */
    boolean handOver(Duration timeout) throws InterruptedException;

    /** Works like {@link #handOver(Duration)}, but nominates the given waiter. */
    boolean handOver(LockInfo.Waiter successor, Duration timeout) throws InterruptedException;

    /**
     * Ends the hold and waits until the cluster has freed the lock. It works on an interrupted
     * thread and preserves the interrupt. Stop all work under the lock first.
     *
     * @throws LockLostException if the hold had been lost
     * @throws UnavailableException if the cluster does not respond within the client's timeout. The
     *     release then continues in the background.
     */
    void release();

    /** Starts {@link #release} without blocking. Canceling the future does not stop the release. */
    CompletableFuture<Void> releaseAsync();

    /** Works like {@link #release}, but logs a failure instead of throwing it. It is idempotent. */
    @Override
    void close();
}
