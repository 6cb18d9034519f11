package io.github.lockd.internal.net;

import io.github.lockd.internal.util.Clock;
import java.util.concurrent.ThreadLocalRandom;

/** Decides how long a node may be silent. It adapts to the latency of the cluster. */
final class Timeouts {
    private static final int MAX_DOUBLINGS = 5;

    /** The time after which another endpoint is tried. */
    final long response;

    private final long max;
    private final long initialProbe;
    /**
     * The wait for a node that is not the leader. It is random, because all clients wait together.
     */
    private final long spread = ThreadLocalRandom.current().nextLong(Clock.SECOND, 3 * Clock.SECOND);
    private long probe;
    /** The number of failovers since a node last responded. */
    private int failovers;

    Timeouts(long span) {
        max = span / 5;
        response = Math.min(max, Clock.SECOND);
        initialProbe = Math.min(100 * Clock.MILLISECOND, span / 10);
        probe = initialProbe;
    }

    /** Returns the silence after which a keepalive tests a node that owes a response. */
    long probe() {
        return probe;
    }

    /** Returns the time for which a keepalive may go unconfirmed before another node is tried. */
    long confirmation() {
        return Math.min(max, Math.max(spread, 2 * probe) << failovers);
    }

    /** Returns the time after which a client without a session tries another node. */
    long sessionless() {
        return response << failovers;
    }

    /** Lengthens the waits, because every node of a slow cluster needs as long. */
    void onFailover() {
        failovers = Math.min(failovers + 1, MAX_DOUBLINGS);
    }

    void onConfirmed() {
        failovers = 0;
    }

    void onFalseAlarm() {
        probe = Math.min(2 * probe, max);
    }

    void onKeepAliveSent() {
        probe = Math.max(probe - probe / 8, initialProbe);
    }

    void onKeepAliveConfirmed(long latency) {
        probe = Math.min(Math.max(probe, latency), max);
    }

    void reset() {
        probe = initialProbe;
    }
}
