package io.github.lockd.internal;

import io.github.lockd.Lease;
import io.github.lockd.LeaseRef;
import io.github.lockd.TokenStatus;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.time.Duration;
import java.util.List;

/** Extends a lease. Its result is the client's valid object for that lease, or a new one. */
final class LeaseRenewal extends Operation<Lease> {
    private final LeaseRef ref;
    private final long ttl;
    private final LeaseHold caller;
    private final Trace trace;
    private Rpc rpc;

    /** Creates an operation. {@code caller} is null for a lease that is given by its reference. */
    LeaseRenewal(Engine engine, LeaseRef ref, Duration ttl, LeaseHold caller) {
        super(engine, "renew the lease of", ref.name());
        this.ref = ref;
        this.ttl = Arguments.leaseTtl(ttl);
        this.caller = caller;
        trace = engine.telemetry.currentTrace();
    }

    @Override
    void start() {
        if (caller != null && !caller.isHeld()) {
            fail(caller.end().toException(ref.name()));
        } else if (engine.leases.beginRenewal(ref, this)) {
            rpc = Rpc.sendUrgently(engine, Request.renewLease(ref, ttl), trace, this::onAnswer);
        } else {
            fail(End.RELEASED.toException(ref.name()));
        }
    }

    private void onAnswer(Answer answer) {
        long deadline = answer.sentAt() + Validity.period(ttl);
        if (answer.isGone()) {
            abort(engine.leases.onGone(ref).toException(ref.name()));
        } else if (answer.code() != Codes.OK) {
            abort(answer.rejection(subject.get()));
        } else if (!extend(caller == null ? engine.leases.find(ref) : caller, deadline)) {
            if (caller == null) {
                adopt(deadline);
            } else {
                abort(caller.end().toException(ref.name()));
            }
        }
    }

    /** Succeeds with the object if it is still valid. */
    private boolean extend(LeaseHold lease, long deadline) {
        boolean isValid = lease != null && lease.validity.extend(deadline) && lease.isHeld();
        if (isValid) {
            withdraw();
            succeed(lease);
        }
        return isValid;
    }

    /** Reads the floor, which a renewal does not report, and succeeds with a new object. */
    private void adopt(long deadline) {
        rpc = Rpc.sendUrgently(engine, Request.checkTokens(ref.name(), List.of(ref.token())), trace, answer -> {
            if (extend(engine.leases.find(ref), deadline)) {
                return; // a concurrent renewal has created the object
            }
            // Without read access, a floor of 1 fences off no other reader.
            Message.Check check = answer.response() instanceof Message.TokensReply reply
                    ? reply.checks().get(0) : new Message.Check(TokenStatus.VALID, 1);
            if (check.status() != TokenStatus.VALID) {
                abort(engine.leases.onGone(ref).toException(ref.name()));
                return;
            }
            long floor = Math.max(1, Math.min(check.floor(), ref.token()));
            Grant grant = new Grant(List.of(ref.name()), ref.token(), floor, 0, Grant.NO_PREVIOUS, "", 0);
            LeaseHold lease = new LeaseHold(engine, ref, grant, null, trace, deadline);
            engine.leases.add(lease);
            if (!extend(lease, deadline)) {
                abort(lease.end().toException(ref.name()));
            }
        });
    }

    @Override
    void withdraw() {
        engine.leases.endRenewal(ref, this);
        if (rpc != null) {
            engine.transport.withdraw(rpc);
        }
    }
}
