package io.github.lockd.internal;

import io.github.lockd.LockMode;
import io.github.lockd.Schedule;
import io.github.lockd.Value;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.Collections;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.function.Consumer;
import java.util.stream.Stream;

/** The options of a lock request. An instance is not changed once it has been published. */
final class LockSpec {
    private static final int MAX_NAMES = 64;

    final List<String> names;
    LockMode mode = LockMode.EXCLUSIVE;
    int slots;
    int slotCount = 1;
    int priority;
    Value value = Value.EMPTY;
    AbstractHold parent; // may be null
    Runnable prepare; // may be null
    Request.Pool pool; // null unless the name is that of a pool
    boolean isReentrant;
    /** Whether the request is that of a leader or of a pool's member, which a shutdown stops. */
    boolean isCandidate;
    boolean releasesInBackground;
    boolean retriesFailed;
    Schedule schedule; // may be null
    int attempts; // 0 means no limit
    /** Whether this is the request of a run-once job. */
    boolean isRunOnce;
    /** Whether that job has a schedule or a wait time. */
    boolean isStandby;
    // Durations are nanoseconds. Except for the wait, 0 means none.
    long maxWait = Clock.FOREVER;
    long lockDelay;
    long minHold;
    long maxHold;
    long jobInterval;
    long leaseTtl;
    /** The application's timeout, which also limits the wait for the release. */
    long timeout;
    /** The total time until the grant. Unlike the timeout, it can be a default. */
    long timeLimit;
    /** A shorter time limit for a request that needs no new session and is not backlogged. */
    long promptTimeLimit;

    /** The caller's deadline, as a time of the {@link Clock}. */
    long deadline = Clock.FOREVER;
    /** The limits that the hold inherits. Only a task has any. */
    Deadlines inherited = Deadlines.NONE;

    private LockSpec(List<String> names) {
        this.names = names;
    }

    static LockSpec of(String name, String... moreNames) {
        Arguments.inRange("number of lock names", 1 + moreNames.length, 1, MAX_NAMES);
        Set<String> names = new LinkedHashSet<>();
        names.add(Arguments.name(name));
        for (String another : moreNames) {
            if (!names.add(Arguments.name(another))) {
                throw new InvalidArgumentException("invalid lock names: " + Text.quote(another) + " is repeated");
            }
        }
        return new LockSpec(List.copyOf(names));
    }

    /** Returns a copy with a change. */
    LockSpec with(Consumer<LockSpec> change) {
        LockSpec copy = withNames(names);
        change.accept(copy);
        return copy;
    }

    /** Returns the options of the hold for a grant. They name the item that a pool has granted. */
    LockSpec granted(Message.Outcome grant) {
        return grant.item().isEmpty() ? this : withNames(List.of(name() + "/" + grant.item()));
    }

    private LockSpec withNames(List<String> newNames) {
        LockSpec copy = new LockSpec(newNames);
        copy.mode = mode;
        copy.slots = slots;
        copy.slotCount = slotCount;
        copy.priority = priority;
        copy.value = value;
        copy.parent = parent;
        copy.prepare = prepare;
        copy.pool = pool;
        copy.isReentrant = isReentrant;
        copy.isCandidate = isCandidate;
        copy.releasesInBackground = releasesInBackground;
        copy.retriesFailed = retriesFailed;
        copy.schedule = schedule;
        copy.attempts = attempts;
        copy.isRunOnce = isRunOnce;
        copy.isStandby = isStandby;
        copy.maxWait = maxWait;
        copy.lockDelay = lockDelay;
        copy.minHold = minHold;
        copy.maxHold = maxHold;
        copy.jobInterval = jobInterval;
        copy.leaseTtl = leaseTtl;
        copy.timeout = timeout;
        copy.deadline = deadline;
        copy.inherited = inherited;
        copy.timeLimit = timeLimit;
        copy.promptTimeLimit = promptTimeLimit;
        return copy;
    }

    Deadlines parentDeadlines() {
        return parent == null ? Deadlines.NONE : parent.deadlines;
    }

    String name() {
        return names.get(0);
    }

    boolean isLease() {
        return leaseTtl > 0;
    }

    /** Returns whether the request is for an item of a pool, including a shard. */
    boolean isForItem() {
        return pool != null && mode == LockMode.EXCLUSIVE;
    }

    /** Returns whether a grant would keep the lock after the end of its session. */
    boolean outlivesSession() {
        return isLease() || minHold > 0;
    }

    /**
     * Returns whether an earlier release can change the outcome only from a rejection to a grant.
     */
    boolean mayOvertakeReleases() {
        boolean hasNoTimeout = maxWait == 0 || maxWait == Clock.FOREVER;
        return mode == LockMode.EXCLUSIVE && hasNoTimeout && priority == 0 && !isReentrant && !outlivesSession()
                && pool == null;
    }

    /** Returns whether this request cannot be granted while the holds last. */
    boolean isBlockedBy(List<LockSpec> holds) {
        if (isForItem()) {
            return false; // a membership has the name of the pool, but holds no item
        }
        // The cluster rejects a request that mixes up a semaphore and a lock.
        Stream<LockSpec> overlapping = holds.stream()
                .filter(held -> (held.slots > 0) == (slots > 0) && !Collections.disjoint(held.names, names));
        return switch (mode) {
            case SLOT -> overlapping.mapToInt(held -> held.slotCount).sum() + slotCount > slots;
            case SHARED -> overlapping.anyMatch(held -> held.mode != mode);
            default -> overlapping.findAny().isPresent();
        };
    }

    /** Returns whether this request, once queued, cannot be granted while the holds last. */
    boolean mayWaitFor(List<LockSpec> holds) {
        // A second read lock is queued behind a writer, which waits for the first.
        return isBlockedBy(holds)
                || (mode == LockMode.SHARED && holds.stream().anyMatch(held -> held.names.containsAll(names)));
    }

    boolean canReenter(LockSpec held) {
        return isReentrant && mode == held.mode && names.equals(held.names);
    }

    /** Returns the request of a call. {@code run} is null unless the call runs a job. */
    Request request(long wait, Run run, long owner, boolean reenters, long parentToken, UUID lease, byte[] metadata) {
        Request.Job job = Request.Job.NONE;
        if (run != null || jobInterval > 0) {
            job = new Request.Job(retriesFailed, jobInterval, run == null ? 0 : run.startedAt(),
                    Objects.toString(schedule, null), attempts, 0);
        }
        return Request.acquire(new Request.Acquire(names, mode, slots, wait, owner, reenters, lockDelay, lease,
                leaseTtl, value, metadata, priority, slotCount > 1 ? slotCount : 0, parentToken, minHold, job, pool));
    }
}
