package io.github.lockd;

import java.time.Duration;

/**
 * The cluster's latest contact with a client. A holder in any state keeps its locks until they
 * expire.
 *
 * @param state the state of the client
 * @param keepAliveAge the time since the last keepalive or renewal
 * @param disconnectedFor the time since the connection closed, or zero
 * @param expiresIn the time until the session or lease expires, or zero if that is unknown
 */
public record Liveness(State state, Duration keepAliveAge, Duration disconnectedFor, Duration expiresIn) {
    /** The states of a client. */
    public enum State {
        /** The leader has no information. */
        UNKNOWN,
        /** Keepalives arrive on time. */
        CONNECTED,
        /** Keepalives are overdue. */
        UNRESPONSIVE,
        /** The connection has closed. */
        DISCONNECTED,
        /** The hold is a lease, which has no connection. */
        LEASE
    }
}
