package io.github.lockd.internal;

import io.github.lockd.FencedLock;
import io.github.lockd.FencedReadWriteLock;
import io.github.lockd.Hold;
import io.github.lockd.HoldFunction;
import io.github.lockd.Lease;
import io.github.lockd.LockMode;
import io.github.lockd.NamedLock;
import io.github.lockd.Schedule;
import io.github.lockd.Value;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.wire.Request;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;

/** Implements {@link NamedLock}. */
final class LockImpl implements NamedLock {
    private static final int MAX_PRIORITY = 100;
    private static final int MAX_ATTEMPTS = 1000;
    private static final Duration MAX_LOCK_DELAY = Duration.ofMinutes(1);
    private static final Duration MIN_JOB_INTERVAL = Duration.ofSeconds(1);
    private static final Duration MAX_JOB_INTERVAL = Duration.ofDays(366);

    final Engine engine;
    final LockSpec spec;

    private final Ownerships ownerships;

    LockImpl(Engine engine, Ownerships ownerships, LockSpec spec) {
        this.engine = engine;
        this.ownerships = ownerships;
        this.spec = spec;
    }

    LockImpl with(Consumer<LockSpec> change) {
        return new LockImpl(engine, ownerships, spec.with(change));
    }

    Acquisition<Hold> newAcquisition() {
        checkPoolOptions();
        checkJobOptions();
        return new Acquisition<>(engine, spec.isReentrant ? withOwnParent() : spec, Hold.class, this::ownHolds);
    }

    /** Returns a copy whose hold inherits the deadlines of its parent and the enclosing tasks. */
    LockImpl forTask() {
        Deadlines inherited = Scope.current().deadlines().and(spec.parentDeadlines());
        return inherited == Deadlines.NONE ? this : with(copy -> copy.inherited = inherited);
    }

    /** Returns the valid holds that cannot end while the current thread waits for this lock. */
    private List<SessionHold> ownHolds() {
        Scope scope = Scope.current();
        if (scope == Scope.NONE && ownerships.isEmpty()) {
            return List.of();
        }
        return Stream.concat(scope.holds(), ownerships.holdsOf(spec.names))
                .filter(hold -> hold.engine == engine && hold.isHeld()).toList();
    }

    /** Returns the options with the thread's own hold of the lock as the parent, if needed. */
    private LockSpec withOwnParent() {
        return ownHolds().stream()
                .filter(hold -> spec.canReenter(hold.spec) && SessionHold.findAncestor(spec, hold.session) == null)
                .findFirst().map(hold -> parent(hold).spec).orElse(spec);
    }

    private void checkPoolOptions() {
        if (spec.pool == Request.Pool.ANY) {
            require(spec.mode == LockMode.EXCLUSIVE && spec.names.size() == 1, "anyItem requires one exclusive lock");
            require(spec.minHold == 0 && !spec.isReentrant && spec.prepare == null,
                    "anyItem excludes minHold, reentrant and prepare");
            require(spec.schedule == null && spec.attempts == 0 && !spec.retriesFailed && spec.jobInterval == 0,
                    "anyItem excludes every, attempts, retryFailed and expectEvery");
        }
    }

    /** Checks the combination of a job's options, which can be set in any order. */
    void checkJobOptions() {
        require(spec.attempts == 0 || spec.schedule != null, "attempts requires a schedule; add every");
        if (spec.schedule != null) {
            require(spec.minHold == 0 && !spec.retriesFailed && spec.jobInterval == 0,
                    "a schedule (every) replaces minHold, retryFailed and expectEvery; remove them");
            require(spec.mode == LockMode.EXCLUSIVE && spec.names.size() == 1, "every requires one exclusive lock");
            require(!spec.isReentrant, "a lock with every cannot be re-entered");
        }
        if (spec.retriesFailed) {
            require(spec.minHold > 0, "retryFailed requires a positive minHold");
            require(spec.mode == LockMode.EXCLUSIVE && spec.names.size() == 1,
                    "retryFailed requires one exclusive lock");
        }
    }

    @Override
    public List<String> names() {
        return spec.names;
    }

    @Override
    public LockImpl shared() {
        require(spec.mode != LockMode.SLOT, "a semaphore has no shared mode");
        return with(copy -> copy.mode = LockMode.SHARED);
    }

    @Override
    public LockImpl anyItem() {
        return with(copy -> copy.pool = Request.Pool.ANY);
    }

    @Override
    public LockImpl slotCount(int count) {
        require(spec.mode == LockMode.SLOT, "only a semaphore has slots");
        return with(copy -> copy.slotCount = Arguments.inRange("slot count", count, 1, spec.slots));
    }

    @Override
    public LockImpl maxWait(Duration maxWait) {
        Duration wait = maxWait.isNegative() ? Duration.ZERO : maxWait; // a deadline may have passed
        return with(copy -> copy.maxWait = Arguments.nanos("maxWait", wait, Duration.ZERO, Arguments.MAX_DURATION));
    }

    @Override
    public LockImpl timeout(Duration timeout) {
        return with(copy -> {
            copy.timeout = Math.max(1, Arguments.timeout(timeout));
            copy.timeLimit = copy.timeout;
        });
    }

    @Override
    public LockImpl deadline(Instant deadline) {
        long left = Arguments.timeout(Duration.between(Instant.now(), deadline));
        return with(copy -> copy.deadline = Clock.add(Clock.now(), left));
    }

    @Override
    public LockImpl priority(int priority) {
        return with(copy -> copy.priority = Arguments.inRange("priority", priority, 0, MAX_PRIORITY));
    }

    @Override
    public LockImpl value(Value value) {
        return with(copy -> copy.value = Objects.requireNonNull(value, "value"));
    }

    @Override
    public LockImpl lockDelay(Duration delay) {
        return with(copy -> copy.lockDelay = Arguments.nanos("lockDelay", delay, Duration.ZERO, MAX_LOCK_DELAY));
    }

    @Override
    public LockImpl minHold(Duration minHold) {
        return with(copy -> copy.minHold = Arguments.nanos("minHold", minHold, Duration.ZERO, Arguments.MAX_DURATION));
    }

    @Override
    public LockImpl every(Schedule schedule) {
        return with(copy -> copy.schedule = Objects.requireNonNull(schedule, "schedule"));
    }

    @Override
    public LockImpl attempts(int attempts) {
        return with(copy -> copy.attempts = Arguments.inRange("attempts", attempts, 1, MAX_ATTEMPTS));
    }

    @Override
    public LockImpl retryFailed() {
        return with(copy -> copy.retriesFailed = true);
    }

    @Override
    public LockImpl expectEvery(Duration interval) {
        long nanos = Arguments.nanos("expectEvery", interval, MIN_JOB_INTERVAL, MAX_JOB_INTERVAL);
        return with(copy -> copy.jobInterval = nanos);
    }

    @Override
    public LockImpl atMost(Duration limit) {
        return with(copy -> copy.maxHold = Arguments.positive("atMost", limit));
    }

    @Override
    public LockImpl parent(Hold parent) {
        require(Objects.requireNonNull(parent, "parent") instanceof AbstractHold, "the parent is not a lockd hold");
        return with(copy -> copy.parent = (AbstractHold) parent);
    }

    @Override
    public LockImpl reentrant() {
        require(spec.mode != LockMode.SLOT && spec.names.size() == 1, "only a single lock can be re-entered");
        return with(copy -> copy.isReentrant = true);
    }

    @Override
    public LockImpl backgroundRelease() {
        return with(copy -> copy.releasesInBackground = true);
    }

    @Override
    public LockImpl prepare(Runnable action) {
        return with(copy -> copy.prepare = Objects.requireNonNull(action, "action"));
    }

    @Override
    public SessionHold acquire() throws InterruptedException {
        return (SessionHold) newAcquisition().run();
    }

    @Override
    public Optional<Hold> tryAcquire() throws InterruptedException {
        return tryAcquire(Duration.ofNanos(spec.maxWait == Clock.FOREVER ? 0 : spec.maxWait));
    }

    @Override
    public CompletableFuture<Hold> acquireAsync() {
        return newAcquisition().submit().toFuture();
    }

    @Override
    public <T, E extends Exception> T callWithLock(HoldFunction<T, E> function) throws InterruptedException, E {
        Objects.requireNonNull(function, "function");
        return Tasks.call(forTask().acquire(), function);
    }

    @Override
    public <T> CompletableFuture<T> withLockAsync(Function<? super Hold, ? extends CompletionStage<T>> work) {
        Objects.requireNonNull(work, "work");
        return Tasks.callAsync(forTask().newAcquisition().submit(), work);
    }

    @Override
    public Lease lease(Duration ttl) throws InterruptedException {
        return newLease(ttl).run();
    }

    @Override
    public CompletableFuture<Lease> leaseAsync(Duration ttl) {
        return newLease(ttl).submit().toFuture();
    }

    private Acquisition<Lease> newLease(Duration ttl) {
        require(spec.minHold == 0 && !spec.isReentrant && !spec.releasesInBackground,
                "a lease cannot have minHold, reentrant or backgroundRelease");
        require(spec.maxHold == 0 && !spec.retriesFailed, "a lease cannot have atMost or retryFailed");
        checkPoolOptions();
        checkJobOptions();
        LockSpec lease = spec.with(copy -> copy.leaseTtl = Arguments.leaseTtl(ttl));
        return new Acquisition<>(engine, lease, Lease.class, this::ownHolds);
    }

    @Override
    public FencedLock asLock() {
        require(spec.schedule == null, "a lock with every cannot be re-entered, so it has no view; use withLock");
        require(spec.pool == null, "a lock with anyItem cannot be re-entered, so it has no view; use withLock");
        return new LockView(this, ownerships);
    }

    @Override
    public FencedReadWriteLock asReadWriteLock() {
        return new ReadWriteView(shared().asLock(), with(copy -> copy.mode = LockMode.EXCLUSIVE).asLock());
    }

    @Override
    public String toString() {
        return "NamedLock" + spec.names;
    }

    private static void require(boolean condition, String problem) {
        if (!condition) {
            throw new InvalidArgumentException(problem);
        }
    }

    private record ReadWriteView(FencedLock readLock, FencedLock writeLock) implements FencedReadWriteLock {}
}
