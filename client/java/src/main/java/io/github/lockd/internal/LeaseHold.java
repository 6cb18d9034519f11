package io.github.lockd.internal;

import io.github.lockd.Lease;
import io.github.lockd.LeaseRef;
import io.github.lockd.LockInfo;
import io.github.lockd.RejectedException;
import io.github.lockd.Value;
import io.github.lockd.internal.net.Loop;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

/** A hold with its own deadline. */
final class LeaseHold extends AbstractHold implements Lease {
    private static final End EXPIRED = End.expired("its lease was not renewed in time");

    final Leases.Key key;
    final Validity validity;

    private final LeaseRef ref;
    private final AtomicBoolean isWatched = new AtomicBoolean();
    private volatile LeaseRelease release;
    private Loop.Timer timer; // belongs to the loop

    LeaseHold(Engine engine, LeaseRef ref, Grant grant, Acquisition<?> request, Trace trace, long validUntil) {
        super(engine, grant, request);
        this.ref = ref;
        key = new Leases.Key(ref.token());
        validity = new Validity(validUntil);
        trace(trace);
    }

    @Override
    public LeaseRef ref() {
        return ref;
    }

    @Override
    long remaining() {
        return validity.remaining();
    }

    @Override
    End expiry() {
        return EXPIRED;
    }

    /** Starts a timer only on demand, because the timer keeps the object alive. */
    @Override
    void watchDeadline() {
        if (!isWatched.getAndSet(true)) {
            engine.loop.execute(() -> {
                checkAtDeadline();
                ended.subscribe(end -> engine.loop.execute(this::cancelTimer));
            });
        }
    }

    private void checkAtDeadline() {
        if (isHeld()) {
            timer = engine.loop.after(remaining(), this::checkAtDeadline);
        }
    }

    private void cancelTimer() {
        if (timer != null) {
            timer.cancel();
        }
    }

    @Override
    public void renew(Duration ttl) throws InterruptedException {
        new LeaseRenewal(engine, ref, ttl, this).run();
    }

    @Override
    public CompletableFuture<Void> renewAsync(Duration ttl) {
        return new LeaseRenewal(engine, ref, ttl, this).submit().toFuture().thenAccept(lease -> {});
    }

    @Override
    public void releaseAfter(Duration delay) {
        long nanos = LeaseRelease.delay(delay);
        markClosed();
        startRelease(nanos).join();
    }

    @Override
    Operation<Void> startRelease() {
        return startRelease(0);
    }

    /** Returns the previous release, unless the cluster has rejected it. */
    private Operation<Void> startRelease(long delay) {
        finishByRelease();
        LeaseRelease last = release;
        if (last == null || last.result.handle((ok, error) -> error instanceof RejectedException).getNow(false)) {
            last = new LeaseRelease(engine, ref, delay, resultToReport(), this);
            release = last;
        }
        return submit(last);
    }

    @Override
    void discard() {
        finishByRelease();
        engine.loop.execute(() -> {
            if (!engine.isStopped()) {
                Orphans.releaseLease(engine, ref, () -> {});
            }
        });
    }

    @Override
    Operation<Void> newSetValue(Value value) {
        return Update.setLeaseValue(engine, ref, this, value);
    }

    @Override
    public boolean nominate(LockInfo.Waiter successor) {
        throw cannotNominate();
    }

    @Override
    public boolean handOver(Duration timeout) {
        throw cannotNominate();
    }

    @Override
    public boolean handOver(LockInfo.Waiter successor, Duration timeout) {
        throw cannotNominate();
    }

    private static UnsupportedOperationException cannotNominate() {
        return new UnsupportedOperationException("a lease cannot nominate a successor; use takeLease");
    }
}
