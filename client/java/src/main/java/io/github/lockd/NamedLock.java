package io.github.lockd;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;

/**
 * A lock in the cluster, and the options with which to acquire it.
 *
 * <p>A {@code NamedLock} is immutable: each option returns a copy. It holds nothing itself, so it
 * can be stored in a field and shared. Two acquisitions contend like separate processes. If a task
 * waits for a lock that it holds, the request fails with {@link ErrorCode#ALREADY_HELD}, unless it
 * is {@link #reentrant()}. A try without a {@link #parent} only reports that the lock is in use.
 *
 * <p>Waiters are served in order of arrival. A request that is interrupted, times out or is
 * canceled leaves the queue, and the client releases a grant that arrives too late.
 */
public interface NamedLock {
    /** Returns the names of the lock. */
    List<String> names();

    /** Returns a copy that acquires the lock in shared (read) mode. */
    NamedLock shared();

    /**
     * Returns a copy whose name is that of a {@linkplain LockdClient#setPool pool}, and that
     * acquires any free item exclusively. See {@link Hold#item}. The request fails with {@link
     * ErrorCode#NO_POOL} if the pool does not exist, or is deleted during the wait.
     *
     * <p>The request needs one exclusive lock. It cannot have {@link #minHold}, {@link #prepare} or
     * the options of jobs, cannot be re-entered, and has no {@linkplain #asLock view}.
     */
    NamedLock anyItem();

    /** Returns a copy of a semaphore that acquires several slots at once. The default is one. */
    NamedLock slotCount(int count);

    /**
     * Returns a copy that waits for at most the given time, and then fails with {@link
     * NotAcquiredException}. Zero does not wait. By default a request waits indefinitely, even
     * while the cluster is unreachable.
     *
     * <p>If the cluster does not respond, the request fails one second after that time, but not
     * before the client's timeout. The error is then {@link UnavailableException}.
     */
    NamedLock maxWait(Duration maxWait);

    /**
     * Returns a copy that limits the total time until the grant, including connecting and
     * confirming, but not the work. The request then fails with {@link NotAcquiredException} if it
     * is queued in a responsive cluster, and otherwise with {@link UnavailableException}. Unlike
     * {@link #maxWait}, a very short timeout fails even if the lock is free.
     */
    NamedLock timeout(Duration timeout);

    /**
     * Returns a copy whose calls return by the given time. The deadline limits the wait like a
     * {@link #timeout}, and the requests that a task makes on its thread inherit it until that task
     * ends. For a handle or a lease, an inherited deadline limits only the wait.
     *
     * <p>At the deadline, the task is interrupted, and {@link Hold#check} throws {@link
     * DeadlineExceededException}. That exception also replaces the task's {@link
     * InterruptedException}. The lock stays held until the task ends. Work that is a future cannot
     * be interrupted, so it must limit itself with {@link Hold#timeLeft}.
     *
     * <p>The release waits for the cluster until the deadline, or for up to 100 ms longer. It
     * then continues as a {@link #backgroundRelease}.
     */
    NamedLock deadline(Instant deadline);

    /** Returns a copy that queues ahead of lower priorities, from 0 (the default) to 100. */
    NamedLock priority(int priority);

    /** Returns a copy that attaches a value to the hold, which other clients can read. */
    NamedLock value(Value value);

    /** Returns a copy that keeps the lock unavailable for up to a minute if its hold expires. */
    NamedLock lockDelay(Duration delay);

    /**
     * Returns a copy that keeps the lock unavailable for at least the given time from the grant,
     * even after a release or a crash. The maximum is 30 days.
     */
    NamedLock minHold(Duration minHold);

    /**
     * Returns a copy whose holds are runs of a job, which succeeds once in each period of the
     * schedule. {@link #withLock} reports a success, unless its task was interrupted. The owner of
     * a plain hold or a lease must call {@link Hold#setResult} while the hold is valid.
     *
     * <p>A request stands by while another run is in progress. If that run fails or dies, it is
     * granted after a growing delay. It fails with {@link SkippedException} if the period has
     * succeeded, and with {@link MissedException} if its wait or the period ends without a success.
     *
     * <p>The release of a successful run waits until the cluster has recorded it, for the {@link
     * #timeout} or else 50 seconds. It then throws {@link UnavailableException}, which {@link
     * Hold#close} only logs, and the job may run again.
     *
     * <p>The request needs one exclusive lock. It cannot have {@link #minHold}, {@link
     * #retryFailed} or {@link #expectEvery}, and cannot be re-entered.
     */
    NamedLock every(Schedule schedule);

    /** Calls {@link #every(Schedule)} with {@link Schedule#of(String)}. */
    default NamedLock every(String schedule) {
        return every(Schedule.of(schedule));
    }

    /** Calls {@link #every(Schedule)} with {@link Schedule#of(Duration)}. */
    default NamedLock every(Duration interval) {
        return every(Schedule.of(interval));
    }

    /**
     * Returns a copy that limits the runs in one period of {@link #every(Schedule)}, from 1 to
     * 1,000. By default there is no limit. Use 1 for work that must not be repeated.
     */
    NamedLock attempts(int attempts);

    /**
     * Returns a copy whose holds are runs of a job without a schedule. Its period starts with the
     * call, and lasts for the {@link #minHold}. Prefer {@link #every(Schedule)}.
     *
     * <p>A request that waits stands by. It is granted after a delay if the holder fails or dies,
     * and fails with {@link SkippedException} if the period has succeeded. A success that could not
     * be reported is run again, so the work must tolerate a repeat.
     *
     * <p>The request needs a minimum hold time and one exclusive lock.
     */
    NamedLock retryFailed();

    /**
     * Returns a copy that makes the lock a job, which the cluster reports as overdue unless it
     * succeeds once in each interval, from 1 second to 366 days.
     */
    NamedLock expectEvery(Duration interval);

    /**
     * Returns a copy whose hold is lost, with a {@link TimeLimitException}, at the given time after
     * the grant or the last {@link Hold#progress}.
     *
     * <p>The client frees the lock when the work has stopped, or at the latest after a third of the
     * TTL, up to 5 seconds. Work that continues beyond that time needs fencing. The outcome is
     * {@code INTERRUPTED}, and the {@link #lockDelay} applies.
     *
     * <p>A re-entry shares the timer of its hold, and cannot set a different limit.
     */
    NamedLock atMost(Duration limit);

    /**
     * Returns a copy that is acquired under another hold. The request fails if it would wait for
     * that hold, directly or through other clients, or if that hold ends first.
     */
    NamedLock parent(Hold parent);

    /**
     * Returns a copy that re-enters the lock if the calling thread's task, the {@link #parent} or
     * one of its ancestors holds it, in the same mode and without other names. A re-entry cannot
     * change the {@link #value}.
     */
    NamedLock reentrant();

    /** Combines {@link #parent} and {@link #reentrant()}. */
    default NamedLock reentrant(Hold parent) {
        return parent(parent).reentrant();
    }

    /**
     * Returns a copy whose release returns without waiting for the cluster, which saves a round
     * trip. The client's later calls are ordered after the release, but another process can find
     * the lock held until it arrives.
     */
    NamedLock backgroundRelease();

    /**
     * Returns a copy that runs an action when the holder {@linkplain Hold#handOver hands over} to
     * this request. The holder waits for the action, which is interrupted if the request fails.
     */
    NamedLock prepare(Runnable action);

    /**
     * Waits for the lock. Nothing interrupts the caller when the lock is lost, so prefer {@link
     * #withLock}.
     *
     * @throws NotAcquiredException if the {@link #maxWait} elapses
     */
    Hold acquire() throws InterruptedException;

    /**
     * Starts {@link #acquire} without blocking.
     *
     * <p>Canceling the future, or completing it as {@code orTimeout} does, withdraws the request.
     * So does canceling a stage that was created from it. Once the lock is granted, the function of
     * a {@code thenApply}, {@code thenAccept}, {@code thenCompose}, {@code whenComplete} or {@code
     * handle} stage runs even if that stage is canceled, and must close the hold.
     *
     * <p>The lock stays held without an owner if the application drops the future or the hold. That
     * happens after a {@code get} that times out or is interrupted, if a stage's executor rejects
     * it, and on canceling a future that combines or encloses this one, as with {@code allOf}. A
     * canceled stage that only passes the hold on can drop it too. {@link #withLockAsync} releases
     * the lock in all these cases. The client logs a warning if the future is never read.
     */
    CompletableFuture<Hold> acquireAsync();

    /** Calls {@link #tryAcquire(Duration)} with the {@link #maxWait}, or else with zero. */
    Optional<Hold> tryAcquire() throws InterruptedException;

    /**
     * Waits for the lock for at most the given time, and otherwise returns an empty result.
     *
     * @throws MissedException if the request is a run of a job that has missed its period
     */
    default Optional<Hold> tryAcquire(Duration maxWait) throws InterruptedException {
        try {
            return Optional.of(maxWait(maxWait).acquire());
        } catch (MissedException e) {
            throw e;
        } catch (NotAcquiredException e) {
            return Optional.empty();
        }
    }

    /**
     * Acquires the lock, runs a task on the calling thread, and releases the lock.
     *
     * <p>The thread is interrupted as soon as the lock may be lost, before another client can
     * acquire it. A task that does not respond to interrupts must call {@link Hold#check} before
     * each step. The release records whether the task succeeded, failed or was interrupted.
     *
     * @throws LockLostException if the lock was lost while the task ran. An exception of the task
     *     is attached as suppressed, and the client's interrupt is cleared, together with any
     *     that has followed it.
     * @throws NotAcquiredException if the {@link #maxWait} elapses
     */
    default <E extends Exception> void withLock(HoldTask<E> task) throws InterruptedException, E {
        callWithLock(task.asFunction());
    }

    /**
     * Works like {@link #withLock}, and returns the result of the function.
     *
     * <p>If that is an incomplete {@link CompletionStage} or {@link java.util.concurrent.Future},
     * the hold lasts until it completes or is canceled, so its work must not wait for the same
     * lock. The future of a delayed or periodic task does not prolong the hold.
     *
     * <p>In place of a plain {@link CompletableFuture}, the caller receives one that completes
     * after the release and reports a loss. Canceling or completing it does the same to the
     * original, which frees the lock even if the work continues. Its timeouts free nothing.
     */
    <T, E extends Exception> T callWithLock(HoldFunction<T, E> function) throws InterruptedException, E;

    /**
     * Acquires the lock, starts asynchronous work, and releases the lock when the work's stage
     * completes. The work must stop by itself {@linkplain Hold#onLoss when the lock is lost}, and
     * the future then fails with {@link LockLostException}. Put no timeout on the work's stage,
     * which would release the lock without stopping the work.
     *
     * <p>Canceling the future, or one of its stages, cancels all of them and withdraws the request.
     * Work that has started keeps the lock.
     */
    <T> CompletableFuture<T> withLockAsync(Function<? super Hold, ? extends CompletionStage<T>> work);

    /**
     * Waits for the lock, and holds it as a lease with a TTL from 1 ms to 30 days. A lease cannot
     * have a minimum hold or {@link #atMost}, re-enter a lock or be released in the background.
     *
     * @throws NotAcquiredException if the {@link #maxWait} elapses
     */
    Lease lease(Duration ttl) throws InterruptedException;

    /** Starts {@link #lease} without blocking. Cancellation works as in {@link #acquireAsync}. */
    CompletableFuture<Lease> leaseAsync(Duration ttl);

    /**
     * Returns a view that is owned by a thread and reentrant. All views of one client with the same
     * names share their ownership. The time of {@code tryLock} replaces the {@link #maxWait}.
     */
    FencedLock asLock();

    /** Returns the exclusive and the shared view of the lock. See {@link #asLock}. */
    FencedReadWriteLock asReadWriteLock();
}
