package io.github.lockd.internal;

import io.github.lockd.WorkResult;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;

/** The holds of a session that the application has not released. */
final class SessionHolds {
    private final Engine engine;
    /** The holds by token. A re-entered hold has one element for each level. */
    private final Map<Long, List<SessionHold>> byToken = new LinkedHashMap<>();
    private final Map<String, Set<SessionHold>> byName = new HashMap<>();
    /** The breaks of this session's holds. One can arrive before its grant. */
    private final Map<Long, Revocation> revocations = new HashMap<>();
    /** The tokens of the shards whose moves have arrived before their grants. */
    private final Set<Long> earlyMoves = new HashSet<>();
    /** The end of the minimum hold time of each token that the application has received. */
    private final Map<Long, Long> minHoldEnds = new HashMap<>();
    /** The releases that the cluster has not confirmed, in order. */
    private final Map<SessionHold, WorkResult> unconfirmed = new LinkedHashMap<>();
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

    Set<SessionHold> named(String name) {
        return byName.getOrDefault(name, Set.of());
    }

    void add(SessionHold hold) {
        hold.names().forEach(name -> byName.computeIfAbsent(name, key -> new HashSet<>(2)).add(hold));
        byToken.computeIfAbsent(hold.token(), token -> new ArrayList<>(1)).add(hold);
        if (hold.spec.minHold > 0) {
            recordMinHold(hold);
        }
        if (hold.limit != null) {
            hold.limit.enforce(hold);
        }
        Revocation revocation = revocations.get(hold.token());
        if (revocation != null) {
            apply(revocation, hold);
        }
        if (!earlyMoves.isEmpty() && earlyMoves.remove(hold.token())) {
            hold.finish(End.MOVED);
        }
    }

    /** Ends a shard only locally. The cluster keeps the hold until its task releases it. */
    void onMove(long token) {
        if (of(token).isEmpty()) {
            earlyMoves.add(token);
        }
        of(token).forEach(shard -> shard.finish(End.MOVED));
    }

    void remove(SessionHold hold) {
        for (String name : hold.names()) {
            byName.computeIfPresent(name, (key, holds) -> {
                holds.remove(hold);
                return holds.isEmpty() ? null : holds;
            });
        }
        byToken.computeIfPresent(hold.token(), (token, levels) -> {
            levels.remove(hold);
            return levels.isEmpty() ? null : levels;
        });
    }

    void onReleaseSent(SessionHold hold, WorkResult result) {
        unconfirmed.put(hold, result);
    }

    void onReleaseAnswered(SessionHold hold) {
        unconfirmed.remove(hold);
    }

    /** Returns the releases that are due if the process ends now. */
    List<Request.FinalRelease> finalReleases() {
        List<Request.FinalRelease> releases = new ArrayList<>();
        Map<Long, Integer> unconfirmedLevels = new HashMap<>();
        unconfirmed.forEach((hold, result) -> {
            unconfirmedLevels.merge(hold.token(), 1, Integer::sum);
            if (of(hold.token()).isEmpty()) {
                releases.add(new Request.FinalRelease(hold.name(), hold.token(), result, hold.hasExceededLimit()));
            }
        });
        for (List<SessionHold> levels : byToken.values()) {
            // Any of the releases can be the one that ends a re-entered hold, so they are equal.
            SessionHold first = levels.get(0);
            boolean isLate = first.hasExceededLimit();
            boolean reports = isLate || first.hasResult() || levels.stream().anyMatch(SessionHold::hasTask);
            boolean hasDelay = levels.stream().anyMatch(hold -> hold.spec.lockDelay > 0);
            if (reports || hasDelay) {
                WorkResult result = reports ? first.resultToReport() : WorkResult.unknown();
                releases.addAll(Collections.nCopies(levels.size() + unconfirmedLevels.getOrDefault(first.token(), 0),
                        new Request.FinalRelease(first.name(), first.token(), result, hasDelay || isLate)));
            }
        }
        return releases;
    }

    /** Returns whether work has started under a token whose minimum hold time may still apply. */
    boolean hasStartedWork(long token) {
        return minHoldEnds.containsKey(token);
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
        Barrier tasks = new Barrier();
        Barrier handles = new Barrier();
        signalAll(cause, tasks, handles);
        Runnable handlesStopped = tasks.begin();
        handles.after(handlesStopped);
        engine.loop.after(notice, handlesStopped);
        tasks.after(() -> engine.loop.execute(then));
    }

    /** Ends all holds, and registers each with one of the barriers until it is released. */
    void signalAll(End cause, Barrier tasks, Barrier handles) {
        commonEnd = cause;
        for (SessionHold hold : all().toList()) {
            // A task is registered before it checks its hold, so it cannot start unnoticed.
            hold.finish(cause);
            hold.released.thenRun((hold.hasTask() ? tasks : handles).begin());
        }
    }

    Stream<SessionHold> all() {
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
