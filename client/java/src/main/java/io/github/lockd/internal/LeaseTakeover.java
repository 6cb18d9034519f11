package io.github.lockd.internal;

import io.github.lockd.Lease;
import io.github.lockd.LeaseRef;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.time.Duration;
import java.util.List;
import java.util.UUID;

/** Transfers a lease to this client. */
final class LeaseTakeover extends Operation<Lease> {
    private final LeaseRef ref;
    private final long ttl;
    private final UUID newId = Ids.newPrivate();
    private final Trace trace;
    private Runnable answered;
    private Runnable cleaned = () -> {};
    private Rpc rpc;

    LeaseTakeover(Engine engine, LeaseRef ref, Duration ttl) {
        super(engine, "take over the lease of", ref.name());
        this.ref = ref;
        this.ttl = Arguments.leaseTtl(ttl);
        trace = engine.telemetry.currentTrace();
    }

    @Override
    boolean isAcquisition() {
        return true;
    }

    @Override
    void start() {
        answered = engine.leases.beginEnding(ref);
        engine.backgroundReleases.after(() -> {
            if (isRunning()) {
                Request request = Request.takeLease(ref, newId, ttl, engine.metadata(trace, false));
                rpc = Rpc.send(engine, request, trace, this::onAnswer);
            }
        });
    }

    private void onAnswer(Answer answer) {
        // An earlier attempt can still take effect after a failure, so the lease stays unusable.
        if (answer.isFailure() && answer.isRepeated()) {
            Orphans.findLease(engine, ref.name(), newId, () -> {});
        } else {
            answered.run();
        }
        if (answer.code() == Codes.GRANTED) {
            deliver(newLease(answer.reply().outcome()), Lease.class);
        } else if (answer.isGone()) {
            fail(engine.leases.onGone(ref).toException(ref.name()));
        } else {
            fail(answer.rejection(subject.get()));
        }
        engine.loop.execute(cleaned); // after the release of a lease that the caller has not received
    }

    private LeaseHold newLease(Message.Outcome outcome) {
        LeaseHold previous = engine.leases.find(ref);
        if (previous != null) {
            previous.markClosed();
        }
        Grant grant = Grant.of(previous == null ? List.of(ref.name()) : previous.names(), outcome);
        LeaseHold lease = new LeaseHold(engine, new LeaseRef(ref.name(), newId, outcome.token()), grant, null, trace,
                rpc.firstSentAt() + Validity.period(ttl));
        engine.leases.add(lease);
        return lease;
    }

    /** Only the response reveals whether an attempt has taken effect, so the request goes on. */
    @Override
    void withdraw() {
        if (rpc != null && rpc.mayTakeEffect()) {
            cleaned = engine.cleanups.begin();
            return;
        }
        if (rpc != null) {
            engine.transport.withdraw(rpc);
        }
        answered.run();
    }

    @Override
    void discard(Lease lease) {
        ((LeaseHold) lease).discard();
    }
}
