package io.github.lockd.internal;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.wire.Message;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/** The holds of a session that the application has not released. */
final class SessionHolds {
    private final Engine engine;
    /** The holds by token. A re-entered hold has one element for each level. */
    private final Map<Long, List<SessionHold>> byToken = new LinkedHashMap<>();
    /** The breaks of this session's holds. One can arrive before its grant. */
    private final Map<Long, Revocation> revocations = new HashMap<>();
    /** The end of the minimum hold time of each token that the application has received. */
    private final Map<Long, Long> minHoldEnds = new HashMap<>();
    private int pruneAt;
    private volatile End commonEnd;

    SessionHolds(Engine engine) {
        this.engine = engine;
    }

    /** Returns the cause that has ended all holds at once, or null. Any thread may call it. */
    End commonEnd() {
        return commonEnd;
    }

    boolean isEmpty() {
        return byToken.isEmpty();
    }

    List<SessionHold> of(long token) {
        return byToken.getOrDefault(token, List.of());
    }

    boolean hasLockDelay() {
        return all().anyMatch(hold -> hold.spec.lockDelay > 0);
    }

    void add(SessionHold hold) {
        byToken.computeIfAbsent(hold.token(), token -> new ArrayList<>(1)).add(hold);
        if (hold.spec.minHold > 0) {
            recordMinHold(hold);
        }
        Revocation revocation = revocations.get(hold.token());
        if (revocation != null) {
            apply(revocation, hold);
        }
    }

    void remove(SessionHold hold) {
        byToken.computeIfPresent(hold.token(), (token, levels) -> {
            levels.remove(hold);
            return levels.isEmpty() ? null : levels;
        });
    }

    /** Returns whether work has started under a token whose minimum hold time may still apply. */
    boolean hasStartedWork(long token) {
        return minHoldEnds.containsKey(token);
    }

    /** Returns whether a break has ended the hold in the cluster. */
    boolean isRevoked(long token) {
        return revocations.containsKey(token) && !revocations.get(token).isPending;
    }

    /** Returns the cause for a hold that the cluster no longer has. */
    End causeOfEnd(long token) {
        return revocations.containsKey(token) ? revocations.get(token).end : End.GONE;
    }

    /** Records a break. {@code confirmedAt} is the send time of the last confirmed keepalive. */
    void onRevoked(Message.Revoked event, long confirmedAt) {
        long deadline = 0;
        if (event.pending()) {
            long guaranteed = Validity.period(Math.max(event.grace(), engine.config.ttl().toNanos()));
            deadline = Math.min(Clock.add(Clock.now(), event.grace()), Clock.add(confirmedAt, guaranteed));
        }
        Revocation revocation = revocations.merge(event.token(),
                new Revocation(End.revoked(event), event.pending(), deadline),
                (old, next) -> new Revocation(next.end, old.isPending && next.isPending,
                        Math.min(old.deadline, next.deadline)));
        of(event.token()).forEach(hold -> apply(revocation, hold));
    }

    private static void apply(Revocation revocation, SessionHold hold) {
        if (revocation.isPending) {
            hold.breakAt(revocation.deadline, revocation.end);
        } else {
            hold.finish(revocation.end);
        }
    }

    /**
     * Ends all holds, and runs an action once their work has stopped. A task has stopped when it
     * releases its hold. Other work is assumed to stop within {@code notice} nanoseconds.
     */
    void endAll(End cause, long notice, Runnable then) {
        commonEnd = cause;
        Barrier working = new Barrier();
        List<Runnable> afterNotice = new ArrayList<>();
        for (SessionHold hold : all().toList()) {
            // A task is registered before it checks its hold, so it cannot start unnoticed.
            hold.finish(cause);
            Runnable stopped = working.begin();
            hold.released.thenRun(stopped);
            if (!hold.hasTask()) {
                afterNotice.add(stopped);
            }
        }
        engine.loop.after(notice, () -> afterNotice.forEach(Runnable::run));
        working.after(() -> engine.loop.execute(then));
    }

    private Stream<SessionHold> all() {
        return byToken.values().stream().flatMap(List::stream);
    }

    private void recordMinHold(SessionHold hold) {
        long now = Clock.now();
        if (minHoldEnds.size() >= pruneAt) {
            minHoldEnds.entrySet().removeIf(entry -> entry.getValue() < now && !byToken.containsKey(entry.getKey()));
            pruneAt = 2 * minHoldEnds.size() + 1;
        }
        minHoldEnds.merge(hold.token(), now + hold.spec.minHold, Math::max);
    }

    /**
     * A break. {@code deadline} is the local time until which a pending one leaves the hold valid.
     */
    private record Revocation(End end, boolean isPending, long deadline) {}
}
