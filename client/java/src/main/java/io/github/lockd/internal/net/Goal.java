package io.github.lockd.internal.net;

import io.github.lockd.RejectedException;
import io.github.lockd.internal.wire.Message;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * Describes the node that a search is for.
 *
 * @param purpose what the connection is for
 * @param avoid the IDs of nodes to use only if no other responds
 * @param patience the nanoseconds after which the search also tries the next endpoint
 * @param onRejected receives the exceptions for a rejection that a retry would not resolve
 */
public record Goal(Purpose purpose, Set<Long> avoid, long patience, Consumer<Supplier<RejectedException>> onRejected) {
    /** The uses of a connection. */
    public enum Purpose {
        /** The client has no connection, so any node will do. */
        RECONNECT,
        /** The client's node does not respond, so only a node with a leader is better. */
        REPLACE,
        /** A watch needs a node, and should keep its load off the leader. */
        WATCH
    }

    boolean isIdeal(Message.Welcome welcome, boolean isPinned) {
        boolean isAvoided = avoid.contains(welcome.node());
        return switch (purpose) {
            case RECONNECT -> welcome.hasLeader() || isPinned;
            case REPLACE -> welcome.hasLeader() && !isAvoided;
            case WATCH -> welcome.hasLeader() && !isAvoided && welcome.node() != welcome.nodes().leader();
        };
    }

    boolean isTolerable(Message.Welcome welcome) {
        return purpose != Purpose.REPLACE || welcome.hasLeader();
    }
}
