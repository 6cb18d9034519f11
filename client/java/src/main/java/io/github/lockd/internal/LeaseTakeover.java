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
    private Rpc rpc;

    LeaseTakeover(Engine engine, LeaseRef ref, Duration ttl) {
        super(engine, "take over the lease of", ref.name());
        this.ref = ref;
        this.ttl = Arguments.leaseTtl(ttl);
        trace = engine.telemetry.currentTrace();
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
        if (answer.isFailure()) {
            abort(answer.rejection(subject.get()));
            return;
        }
        answered.run();
        if (answer.code() == Codes.GRANTED) {
            succeed(newLease(answer.reply().outcome()));
        } else if (answer.isGone()) {
            fail(engine.leases.onGone(ref).toException(ref.name()));
        } else {
            fail(answer.rejection(subject.get()));
        }
    }

    private Lease newLease(Message.Outcome outcome) {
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

    /** An unanswered attempt can take effect at any time, so the old lease stays unusable. */
    @Override
    void withdraw() {
        if (rpc != null) {
            engine.transport.withdraw(rpc);
        }
        if (rpc != null && rpc.mayTakeEffect()) {
            Orphans.findLease(engine, ref.name(), newId, () -> {});
        } else {
            answered.run();
        }
    }

    @Override
    void discard(Lease lease) {
        ((LeaseHold) lease).discard();
    }
}
