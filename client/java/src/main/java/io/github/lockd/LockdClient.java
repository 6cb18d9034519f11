package io.github.lockd;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/**
 * A connection to a lockd cluster, and the session that owns its locks.
 *
 * <p>Create one client and share it. The client connects on first use, and its locks and queue
 * positions survive the failure of a node. If its session is lost, all its locks are lost, and the
 * next request opens a new session. Blocked callbacks, log handlers, tracers, DNS lookups and file
 * reads delay neither a keepalive nor a loss.
 *
 * <p>A request that gets no response within the {@linkplain LockdClientBuilder#timeout timeout}
 * fails with {@link UnavailableException}, and one that the cluster rejects fails with {@link
 * RejectedException}. The client's threads are daemon threads. Call {@link #shutdown()} before the
 * JVM exits, for example from a shutdown hook, or the locks expire after the TTL.
 */
public interface LockdClient extends AutoCloseable {
    /** Returns a client that the {@code LOCKD_*} environment variables configure. */
    static LockdClient create() {
        return builder().build();
    }

    /** Returns a builder whose defaults come from the {@code LOCKD_*} environment variables. */
    static LockdClientBuilder builder() {
        return new LockdClientBuilder();
    }

    /**
     * Returns an exclusive lock, without acquiring it. Several names are acquired atomically, with
     * one fencing token.
     *
     * @throws IllegalArgumentException if a name is repeated, empty, longer than 512 bytes or has a
     *     control character, or if there are more than 64 names
     */
    NamedLock getLock(String name, String... moreNames);

    /** Returns a lock that up to {@code slots} holders share, without acquiring it. */
    NamedLock getSemaphore(String name, int slots);

    /** Returns the election with the given name, without campaigning. */
    Election getElection(String name);

    /**
     * Returns a wrapper for a job that several replicas start on the same schedule, and that must
     * succeed once in each period.
     */
    RunOnce runOnce(String name, Schedule every);

    /**
     * Calls {@link #runOnce(String, Schedule)} with {@link Schedule#of(String)}, for a schedule
     * such as {@code "0 3 * * * Europe/Berlin"} or {@code "5m"}.
     */
    default RunOnce runOnce(String name, String every) {
        return runOnce(name, Schedule.of(every));
    }

    /**
     * Returns a wrapper for a job without a schedule, whose period starts with each call. Prefer a
     * schedule, with which a late replica cannot repeat a run.
     *
     * @param minHold how long after the start of a run the other replicas skip the job. Choose more
     *     than twice their clock skew and less than the job's interval. Zero only prevents
     *     overlapping runs.
     */
    RunOnce runOnce(String name, Duration minHold);

    /**
     * Creates or replaces a pool, whose item {@code x} is the lock {@code name/x}. The call has no
     * effect if the pool is unchanged, so every replica of a program may make it. It needs the
     * permission to break the lock {@code name}.
     *
     * <p>A change never frees a held item. The owner of a removed shard is signaled to stop. After
     * a change of the count, all shards stop before any starts again.
     *
     * @throws RejectedException with {@link ErrorCode#WRONG_KIND} if the name is in use as a lock,
     *     or an item belongs to another pool
     */
    void setPool(String name, PoolConfig config) throws InterruptedException;

    /**
     * Deletes a pool. Queued requests for it fail, and its members stop their shards. Other holders
     * keep their items until they release them.
     *
     * @throws RejectedException with {@link ErrorCode#NO_POOL} if the pool does not exist
     */
    void deletePool(String name) throws InterruptedException;

    /**
     * Joins a pool, and runs a task on a new thread for each item that the cluster assigns to this
     * member. The cluster gives each item to one member, and keeps their numbers of shards even.
     * {@link Hold#item} names the shard, and {@link Hold#token} fences its writes.
     *
     * <p>If a shard moves or is lost, its hold ends and its task is interrupted, as in {@link
     * Election#lead}. A moving shard is granted again only after its task has ended. If a task
     * returns by itself, its shard starts again after a short delay. If it throws, the failure is
     * logged, and another member gets the shard.
     *
     * <p>The call joins again after a lost session or a broken membership. It returns after {@link
     * #shutdown()}. Before it returns or throws, it interrupts all tasks and waits for them.
     *
     * <p>The members are the holders of the lock {@code pool}, so {@link #inspect} lists them and
     * {@link #watch} follows them.
     *
     * @throws RejectedException with {@link ErrorCode#NO_POOL} if the pool does not exist or is
     *     deleted
     * @throws ClientClosedException if the client is closed without a shutdown
     */
    default void runShards(String pool, HoldTask<?> task) throws InterruptedException {
        runShards(pool, ShardOptions.DEFAULT, task);
    }

    /** Works like {@link #runShards(String, HoldTask)}, with options. */
    void runShards(String pool, ShardOptions options, HoldTask<?> task) throws InterruptedException;

    /**
     * Extends a lease, which another process may have acquired, to at least {@code ttl} from now.
     * A client that may not read the lock reports a {@linkplain Hold#floor floor} of 1.
     *
     * @throws LockLostException if the lease has ended
     */
    Lease renewLease(LeaseRef ref, Duration ttl) throws InterruptedException;

    /**
     * Transfers a lease to this client, with a new token and a new reference. Stop the previous
     * holder first, or use fencing. After an interrupt or a timeout, the takeover may still happen,
     * and the client then releases the lease.
     *
     * @throws LockLostException if the lease has ended
     */
    Lease takeLease(LeaseRef ref, Duration ttl) throws InterruptedException;

    /**
     * Releases a lease, which another process may have acquired.
     *
     * @param delay how long the lock stays unavailable, or zero
     * @param result the result of the work, or {@link WorkResult#unknown}
     * @throws LockLostException if the lease has ended
     */
    void releaseLease(LeaseRef ref, Duration delay, WorkResult result);

    /**
     * Releases a lease immediately, without a result.
     *
     * @throws LockLostException if the lease has ended
     */
    default void releaseLease(LeaseRef ref) {
        releaseLease(ref, Duration.ZERO, WorkResult.unknown());
    }

    /**
     * Replaces the value of a lease.
     *
     * @throws LockLostException if the lease has ended
     */
    void setLeaseValue(LeaseRef ref, Value value) throws InterruptedException;

    /** Returns whether a fencing token belongs to a current holder of a lock. */
    TokenStatus checkToken(String name, long token) throws InterruptedException;

    /** Starts {@link #checkToken} without blocking. */
    CompletableFuture<TokenStatus> checkTokenAsync(String name, long token);

    /**
     * Returns those of the tokens that belong to current holders of a lock. They are checked in
     * order, and up to 1,000 of them atomically.
     */
    List<Long> validTokens(String name, List<Long> tokens) throws InterruptedException;

    /** Returns the holders and waiters of a lock, or an empty result if it is not in use. */
    Optional<LockInfo> inspect(String name, ReadOption... options) throws InterruptedException;

    /** Starts {@link #inspect} without blocking. */
    CompletableFuture<Optional<LockInfo>> inspectAsync(String name, ReadOption... options);

    /** Returns all locks in use whose names start with a prefix, in order of name. */
    default List<LockSummary> list(String prefix, ReadOption... options) throws InterruptedException {
        return list(prefix, "", Integer.MAX_VALUE, options);
    }

    /**
     * Returns up to {@code limit} locks whose names start with a prefix and follow {@code after}.
     */
    List<LockSummary> list(String prefix, String after, int limit, ReadOption... options)
            throws InterruptedException;

    /**
     * Breaks another client's hold. The call does not wait for the lock to become free.
     *
     * @return false if no hold has that token
     */
    boolean breakLock(String name, long token, BreakOptions options) throws InterruptedException;

    /**
     * Subscribes to events, and returns once a node has confirmed the subscription. Events arrive
     * in order and without gaps or duplicates, even after a failover.
     */
    EventStream<LockEvent> watch(Watch watch) throws InterruptedException;

    /**
     * Lets running work finish, and then closes the client.
     *
     * <p>New and queued acquisitions fail with {@link ClientClosedException}, unless they have a
     * parent or come from a thread with an open hold. Leaders and shards are signaled to stop, and
     * other holds stay valid. The call waits for the release of both, and warns after two seconds
     * about holds without a task. It does not wait for leases, for its own caller's task, or for a
     * thread that is inside {@link System#exit}.
     *
     * <p>At the timeout, the remaining holds are lost, and have up to a second to end. Their locks
     * are then kept as after {@link #close}.
     *
     * <p>This method is idempotent and preserves an interrupt. {@link #close} cuts it short.
     *
     * @return whether all the awaited work finished in time
     */
    boolean shutdown(Duration timeout);

    /** Calls {@link #shutdown(Duration)} with 25 seconds, which is less than Kubernetes allows. */
    default boolean shutdown() {
        return shutdown(Duration.ofSeconds(25));
    }

    /**
     * Ends all requests, streams and holds, and closes the session. Leases end only locally.
     *
     * <p>Open holds are lost at once, which interrupts their tasks. The call waits for the tasks
     * until the client's timeout, unless it is made inside one. It does not wait for other holds.
     * Each lock stays held until its release or the end of the process, and otherwise expires
     * after the TTL. The client keeps no thread or shutdown hook.
     *
     * <p>This method is idempotent, works on an interrupted thread and throws no exception.
     */
    @Override
    void close();
}
