package io.github.lockd.internal;

import io.github.lockd.LeaseRef;
import io.github.lockd.LockInfo;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.List;
import java.util.UUID;
import java.util.function.BiPredicate;
import java.util.function.Predicate;

/**
 * Frees locks that were granted, or may have been, to a request whose caller does not receive them.
 */
final class Orphans {
    private Orphans() {}

    /**
     * Cancels an Acquire whose outcome is unknown. If its lease has outlived the session, {@code
     * adopt} returns whether the request uses that lease instead.
     */
    static void cancel(Engine engine, Session session, Commands.Command acquire, LockSpec spec, UUID leaseId,
            Predicate<LockInfo.Holder> adopt, Runnable then) {
        Runnable done = track(engine, then);
        session.commands.cancel(acquire, spec.name(), spec.outlivesSession(), sessionEndedFirst -> {
            if (!sessionEndedFirst || !spec.outlivesSession()) {
                done.run();
            } else if (spec.isLease()) {
                find(engine, spec.name(), leaseId, done, (holder, id) -> id.equals(leaseId) && !adopt.test(holder));
            } else {
                find(engine, spec.name(), Ids.NONE, done, (holder, id) ->
                        id.equals(Ids.retained(session.ref().id(), holder.token()))
                                && !session.holds.hasStartedWork(holder.token()));
            }
        });
    }

    /** Releases the grant of a session hold. */
    static void releaseGrant(Engine engine, Session session, LockSpec spec, Message.Outcome grant, Runnable then) {
        Runnable done = track(engine, then);
        // The minimum hold of a re-entry belongs to work that has started.
        boolean mayBeRetained = spec.minHold > 0 && grant.code() == Codes.GRANTED;
        Request release = Request.releaseUnused(spec.name(), grant.token());
        session.commands.sendRelease(release, Trace.NONE, mayBeRetained, answer -> {
            if (mayBeRetained && answer.code() == Codes.SESSION_UNKNOWN) {
                UUID id = Ids.retained(session.ref().id(), grant.token());
                releaseLease(engine, new LeaseRef(spec.name(), id, grant.token()), done);
            } else {
                done.run();
            }
        });
    }

    static void releaseLease(Engine engine, LeaseRef ref, Runnable then) {
        Runnable done = track(engine, then);
        Rpc.send(engine, Request.releaseLease(ref, 0, WorkResult.unknown(), false), Trace.NONE, answer -> done.run());
    }

    /** Releases the lease with the given ID, if there is one. */
    static void findLease(Engine engine, String name, UUID leaseId, Runnable then) {
        find(engine, name, leaseId, track(engine, then), (holder, id) -> id.equals(leaseId));
    }

    private static void find(Engine engine, String name, UUID filter, Runnable then,
            BiPredicate<LockInfo.Holder, UUID> isOrphan) {
        Rpc.send(engine, Request.get(name, Request.MAX_ENTRIES, false, false, filter), Trace.NONE, answer -> {
            Barrier releases = new Barrier();
            if (answer.response() instanceof Message.LockReply reply) {
                for (LockInfo.Holder holder : reply.lock().map(LockInfo::holders).orElse(List.of())) {
                    UUID id = reply.leases().get(holder.token());
                    if (isOrphan.test(holder, id)) {
                        // The lease that a pool has granted has the name of its item.
                        String held = holder.names().size() == 1 ? holder.names().get(0) : name;
                        releaseLease(engine, new LeaseRef(held, id, holder.token()), releases.begin());
                    }
                }
            } else {
                Log.warn(answer.rejection("look for an unused grant of " + Text.quote(name)).getMessage());
            }
            releases.after(then);
        });
    }

    /** Makes the client's close wait until the returned action has run. */
    private static Runnable track(Engine engine, Runnable then) {
        Runnable cleaned = engine.cleanups.begin();
        return () -> {
            then.run();
            cleaned.run();
        };
    }
}
