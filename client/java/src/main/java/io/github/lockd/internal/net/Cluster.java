package io.github.lockd.internal.net;

import io.github.lockd.internal.config.Endpoint;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.wire.Message;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;

/** The identity and the members of the client's cluster. It is safe for concurrent use. */
public final class Cluster {
    private static final Id ANY = new Id(Ids.NONE, Ids.NONE);

    private final List<Endpoint> configured;
    private final Runnable onReplaced;
    private final Map<Long, Member> members = new HashMap<>();
    private Id id = ANY;
    /**
     * Whether the cluster has reported a leader. If not, its nodes may be left over from a restore.
     */
    private boolean isPinned;
    private volatile long leader;

    /**
     * Creates a cluster. {@code onReplaced} must not block. It runs when the client leaves a
     * cluster.
     */
    Cluster(List<Endpoint> configured, Runnable onReplaced) {
        this.configured = configured;
        this.onReplaced = onReplaced;
    }

    /** Returns the node ID of the leader, or 0. */
    long leader() {
        return leader;
    }

    synchronized boolean isPinned() {
        return isPinned;
    }

    /** Returns the IDs for Hello. */
    synchronized Id expected() {
        return isPinned ? id : ANY;
    }

    synchronized boolean includes(Message.Welcome welcome) {
        boolean isUnknown = id.incarnation.equals(Ids.NONE) || welcome.incarnation().equals(Ids.NONE);
        return id.cluster.equals(welcome.cluster()) && (isUnknown || id.incarnation.equals(welcome.incarnation()));
    }

    synchronized List<Member> members() {
        return new ArrayList<>(members.values());
    }

    /** Returns all endpoints in random order, except that those of the given nodes come last. */
    synchronized List<Endpoint> endpoints(Set<Long> last) {
        Set<Endpoint> all = new HashSet<>(configured);
        Set<Endpoint> late = new HashSet<>();
        for (Member member : members.values()) {
            all.add(member.endpoint);
            if (last.contains(member.id)) {
                late.add(member.endpoint);
            }
        }
        List<Endpoint> endpoints = new ArrayList<>(all);
        Collections.shuffle(endpoints);
        endpoints.sort(Comparator.comparing(late::contains));
        return endpoints;
    }

    /**
     * Records a Welcome, and returns false if it comes from a cluster that the client must not use.
     */
    synchronized boolean admit(Message.Welcome welcome) {
        if (!id.equals(ANY) && !includes(welcome)) {
            if (isPinned || !welcome.hasLeader()) {
                return false;
            }
            leave(id);
        }
        if (id.incarnation.equals(Ids.NONE)) {
            id = Id.of(welcome);
        }
        update(welcome.nodes());
        return true;
    }

    synchronized void update(Message.Nodes nodes) {
        leader = nodes.leader();
        if (leader != 0) { // a list without a leader may come from a removed node
            isPinned = true;
            members.clear();
        }
        for (Message.Node node : nodes.members()) {
            try {
                members.putIfAbsent(node.id(), new Member(node.id(), Endpoint.parse(node.address()), node.voter()));
            } catch (IllegalArgumentException e) {
                Log.debug("ignoring the address of a node: " + e.getMessage());
            }
        }
    }

    /** Forgets a cluster of which no node responds, unless the client has already left it. */
    synchronized void leave(Id gone) {
        if (id.equals(gone)) {
            id = ANY;
            isPinned = false;
            leader = 0;
            members.clear();
            onReplaced.run();
        }
    }

    /**
     * The IDs of a cluster. A restore changes both. The incarnation is zero while it is unknown.
     */
    record Id(UUID cluster, UUID incarnation) {
        static Id of(Message.Welcome welcome) {
            return new Id(welcome.cluster(), welcome.incarnation());
        }
    }

    /** A node of the cluster. */
    record Member(long id, Endpoint endpoint, boolean voter) {}
}
