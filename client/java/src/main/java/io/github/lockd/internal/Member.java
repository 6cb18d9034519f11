package io.github.lockd.internal;

import io.github.lockd.ClientClosedException;
import io.github.lockd.ErrorCode;
import io.github.lockd.ErrorKind;
import io.github.lockd.Hold;
import io.github.lockd.HoldTask;
import io.github.lockd.LockLostException;
import io.github.lockd.LockMode;
import io.github.lockd.LockdClient;
import io.github.lockd.LockdException;
import io.github.lockd.RejectedException;
import io.github.lockd.ShardOptions;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.net.Backoff;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.util.Threads;
import io.github.lockd.internal.wire.Request;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;

/**
 * One membership of a pool. The caller of {@code runShards} keeps its requests queued, and starts a
 * thread for each granted shard. {@link SessionHolds#onMove} signals a shard that moves.
 */
final class Member {
    /** The number of queued requests. It limits the shards that move to the member at a time. */
    private static final int MAX_REQUESTS = 8;

    private final SessionHold membership;
    private final LockImpl nextShard;
    private final HoldTask<?> task;
    /** The shards that have not been released, and their threads. */
    private final Map<SessionHold, Thread> shards = new ConcurrentHashMap<>();
    /** Has a permit if a request or the membership has changed. */
    private final Semaphore changes = new Semaphore(0);

    // These fields belong to the caller's thread.
    private final List<Operation<Hold>> requests = new ArrayList<>();
    private int failures;
    private long retryAt = Clock.now();

    private Member(SessionHold membership, LockImpl shard, HoldTask<?> task) {
        this.membership = membership;
        nextShard = shard.with(copy -> copy.pool = Request.Pool.member(membership.token()));
        this.task = task;
    }

    /** Implements {@link LockdClient#runShards(String, ShardOptions, HoldTask)}. */
    static void runShards(LockImpl pool, ShardOptions options, HoldTask<?> task) throws InterruptedException {
        LockImpl candidate = pool.value(options.value()).with(copy -> copy.isCandidate = true);
        LockImpl join = candidate.with(copy -> {
            copy.mode = LockMode.SHARED;
            copy.pool = Request.Pool.JOIN;
        });
        LockImpl shard = options.atMost().isZero() ? candidate : candidate.atMost(options.atMost());
        shard = shard.lockDelay(options.lockDelay());
        int failedJoins = 0;
        while (true) {
            try {
                new Member(join.acquire(), shard, task).run();
                failedJoins = 0;
            } catch (ClientClosedException e) {
                if (pool.engine.lifecycle.isShutdown()) {
                    return;
                }
                throw e;
            } catch (LockdException e) {
                if (e.kind() == ErrorKind.INVALID) {
                    throw e;
                }
                pool.engine.warnings.onMemberRetry(e);
                TimeUnit.NANOSECONDS.sleep(Backoff.delay(failedJoins));
                failedJoins++;
            }
        }
    }

    /** Runs shards until the membership ends or is being broken, and then waits for their tasks. */
    private void run() throws InterruptedException {
        try {
            membership.setResult(WorkResult.of(WorkResult.Outcome.SUCCEEDED));
            // A shutdown signals the shards directly, so this release cannot wait for the caller.
            membership.subscribe(end -> {
                membership.startRelease(Trace.NONE);
                changes.release();
            });
            membership.onBreak().thenRun(changes::release);
            while (membership.isHeld() && membership.pendingBreak().isEmpty()) {
                long pause = retryAt - Clock.now();
                if (pause <= 0) {
                    fillRequests();
                }
                changes.tryAcquire(pause <= 0 ? Clock.FOREVER : pause, TimeUnit.NANOSECONDS);
                requests.stream().filter(request -> request.result.isDone()).toList().forEach(this::receive);
            }
        } finally {
            leave();
        }
    }

    private void fillRequests() {
        while (requests.size() < MAX_REQUESTS) {
            Operation<Hold> request = nextShard.newAcquisition();
            requests.add(request);
            request.submit().result.whenComplete((hold, error) -> changes.release());
        }
    }

    private void receive(Operation<Hold> request) {
        try {
            start((SessionHold) request.join());
            failures = 0;
        } catch (LockLostException e) {
            Log.debug(e.getMessage()); // the membership has ended, or the shard did before its start
        } catch (LockdException e) {
            // A quota or a full cluster is no reason to stop the running shards.
            boolean isForbidden = e instanceof RejectedException rejected && rejected.code() == ErrorCode.FORBIDDEN;
            if (e instanceof ClientClosedException || (e.kind() == ErrorKind.INVALID && !isForbidden)) {
                throw e;
            }
            membership.engine.warnings.onMemberRetry(e);
            retryAt = Clock.now() + Backoff.delay(failures);
            failures++;
        }
        requests.remove(request); // last, so that leave releases a shard whose thread cannot start
    }

    private void start(SessionHold shard) {
        Thread thread = Threads.daemon("lockd-shard " + shard.name(), () -> runShard(shard));
        shard.registerTask(thread);
        shards.put(shard, thread);
        thread.start();
    }

    private void runShard(SessionHold shard) {
        shard.user = Thread.currentThread();
        try {
            Tasks.call(shard, hold -> runTask(shard));
        } catch (Exception e) { // runTask has logged a failure, and the session logs its loss
            if (shard.hasExceededLimit()) {
                Log.warn(e.getMessage());
            }
        } finally {
            shards.remove(shard);
        }
    }

    /** Runs the task. It logs a failure before the release, after which the JVM can halt. */
    private Void runTask(SessionHold shard) throws Exception {
        try {
            task.run(shard);
            return null;
        } catch (Throwable failure) {
            if (shard.isHeld() || !Tasks.isSignal(failure)) {
                Log.warn("the task of the shard " + Text.quote(shard.name()) + " failed", failure);
            }
            throw failure;
        }
    }

    /** Releases the membership first, so that no shard returns to this member. */
    private void leave() {
        Operation<Void> release = membership.startRelease(Trace.NONE);
        requests.forEach(Operation::abandon);
        // On the loop, a shutdown or a session loss in progress supplies its own cause first.
        membership.engine.loop.execute(() -> shards.keySet().forEach(shard -> shard.finish(End.LEFT)));
        shards.values().forEach(thread -> Threads.join(thread, Clock.FOREVER));
        new Latch(release.result).awaitUninterruptibly(Clock.FOREVER);
    }
}
