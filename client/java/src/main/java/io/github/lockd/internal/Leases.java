package io.github.lockd.internal;

import io.github.lockd.LeaseRef;
import io.github.lockd.internal.wire.Message;
import java.lang.ref.WeakReference;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.WeakHashMap;

/** Tracks a client's leases, so that a request by reference also affects the lease's object. */
final class Leases {
    private static final int MAX_REVOCATIONS = 1024;

    /** The pending renewals, by token. */
    private final Map<Long, Set<LeaseRenewal>> renewals = new HashMap<>();
    /** The objects, weakly, because the application may leave a lease to another process. */
    private final Map<Key, WeakReference<LeaseHold>> objects = new WeakHashMap<>();
    /** The number of releases and takeovers of each lease that can still take effect. */
    private final Map<LeaseRef, Integer> ending = new HashMap<>();
    /** The latest revocations. One can precede the response that it explains. */
    private final Map<Long, Message.Revoked> revocations = new LinkedHashMap<>();

    /** Returns the object of a lease, which may have ended, or null. */
    LeaseHold find(LeaseRef ref) {
        LeaseHold lease = find(ref.token());
        return lease != null && lease.ref().id().equals(ref.id()) ? lease : null;
    }

    LeaseHold find(long token) {
        WeakReference<LeaseHold> reference = objects.get(new Key(token));
        return reference == null ? null : reference.get();
    }

    void add(LeaseHold lease) {
        objects.remove(lease.key); // the map would keep the key of a previous object
        objects.put(lease.key, new WeakReference<>(lease));
        Message.Revoked revoked = revocations.get(lease.token());
        if (revoked != null) {
            apply(revoked, lease);
        }
    }

    void onRevoked(Message.Revoked event) {
        revocations.merge(event.token(), event, (old, next) -> old.pending() ? next : old);
        if (revocations.size() > MAX_REVOCATIONS) {
            revocations.remove(revocations.keySet().iterator().next());
        }
        LeaseHold lease = find(event.token());
        if (lease != null) {
            apply(event, lease);
        }
    }

    private static void apply(Message.Revoked event, LeaseHold lease) {
        if (event.pending()) {
            lease.signalBreak(event.breakInfo());
        } else {
            lease.finish(End.revoked(event));
        }
    }

    /** Ends a lease that the cluster no longer has, and returns the cause. */
    End onGone(LeaseRef ref) {
        Message.Revoked revoked = revocations.get(ref.token());
        End cause = revoked == null ? End.GONE : End.revoked(revoked);
        LeaseHold lease = find(ref);
        if (lease != null) {
            lease.finish(cause);
        }
        return cause;
    }

    /** Registers a renewal, or returns false if a release or takeover could undo it. */
    boolean beginRenewal(LeaseRef ref, LeaseRenewal renewal) {
        return !ending.containsKey(normalize(ref))
                && renewals.computeIfAbsent(ref.token(), token -> new HashSet<>()).add(renewal);
    }

    void endRenewal(LeaseRef ref, LeaseRenewal renewal) {
        renewals.computeIfPresent(ref.token(), (token, pending) -> {
            pending.remove(renewal);
            return pending.isEmpty() ? null : pending;
        });
    }

    /**
     * Ends a lease locally before its release or takeover is sent, because the response may be
     * lost. The returned action reports that the request can no longer take effect.
     */
    Runnable beginEnding(LeaseRef ref) {
        LeaseHold lease = find(ref);
        if (lease != null) {
            lease.finishByRelease();
        }
        for (LeaseRenewal renewal : List.copyOf(renewals.getOrDefault(ref.token(), Set.of()))) {
            renewal.abort(End.RELEASED.toException(ref.name()));
        }
        ending.merge(normalize(ref), 1, Integer::sum);
        return () -> ending.computeIfPresent(normalize(ref), (key, count) -> count == 1 ? null : count - 1);
    }

    void endAll(End cause) {
        objects.values().stream().map(WeakReference::get).filter(Objects::nonNull).toList()
                .forEach(lease -> lease.finish(cause));
    }

    /** Removes the name, because a reference may use any name of its lease. */
    private static LeaseRef normalize(LeaseRef ref) {
        return new LeaseRef("*", ref.id(), ref.token());
    }

    /** A token as an object that only its lease keeps alive. */
    record Key(long token) {}
}
