package io.github.lockd.internal.wire;

import io.github.lockd.Break;
import io.github.lockd.EndReason;
import io.github.lockd.LockEvent;
import io.github.lockd.LockInfo;
import io.github.lockd.LockSummary;
import io.github.lockd.PreviousHold;
import io.github.lockd.TokenStatus;
import io.github.lockd.Tracer;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.function.Function;

/** A message from a node. Times are nanoseconds of cluster time. */
public interface Message {
    /** A message that reports the cluster time. */
    interface Timed extends Message {
        long clock();
    }

    /** The response to a request. */
    interface Response extends Message {
        long id();
    }

    /** A message of a type that this client ignores. */
    record Unknown(int type) implements Message {}

    /** A member of the cluster. */
    record Node(long id, String address, boolean voter) {}

    /** The leader, or 0, and the members. */
    record Nodes(long leader, List<Node> members) implements Message {}

    /** Accepts a connection. */
    record Welcome(UUID cluster, UUID incarnation, long node, Nodes nodes) implements Message {
        public boolean hasLeader() {
            return nodes.leader != 0;
        }
    }

    /** Rejects or ends a connection. */
    record Goodbye(int code, String text) implements Message {}

    /** Responds to the keepalive with the same number. */
    record KeepAliveResponse(Ref session, long number, boolean renewed, boolean ended, long clock) implements Timed {}

    /**
     * The result of a command. {@code slot} counts from 1. {@code cycle} lists the locks of a
     * deadlock. {@code item} is empty unless a pool has granted it.
     */
    record Outcome(int code, long token, long floor, long deadline, PreviousHold previous, int slot,
            List<String> cycle, String holder, List<Tracer.Link> blockers, String item, int poolCount) {}

    /** Responds to a command or a watch. */
    record Reply(long id, long index, long clock, Outcome outcome) implements Response, Timed {}

    /** Responds to a request that failed without an outcome. */
    record Failure(long id, int code, boolean noEffect, long retryAfter, String text) implements Response {}

    /** The status of a token, and the floor of its lock. */
    record Check(TokenStatus status, long floor) {}

    /** Responds to CheckTokens. */
    record TokensReply(long id, List<Check> checks) implements Response {}

    /** Responds to Get. {@code leases} maps the tokens of leases to their IDs. */
    record LockReply(long id, Optional<LockInfo> lock, Map<Long, UUID> leases) implements Response {}

    /** Responds to List. If {@code more} is set, the next page starts after {@code next}. */
    record ListReply(long id, boolean more, List<LockSummary> locks, String next) implements Response {}

    /** Reports the final outcome of a queued request. */
    record WaitOver(Ref session, long seq, long clock, Outcome outcome) implements Timed {}

    /** Reports that a hold has ended, or is being broken if {@code pending} is set. */
    record Revoked(Ref session, long token, EndReason reason, long clock, boolean pending, long grace,
            Break breakInfo) implements Timed {}

    /** Reports that a session has ended. */
    record SessionEnded(Ref session) implements Message {}

    /** Reports an event without its revision, or only progress if {@code event} is empty. */
    record Changed(long index, long position, Optional<Function<String, LockEvent>> event, boolean isProgress)
            implements Message {}

    /** Starts the transfer of a watch's current state. */
    record Resync(long index) implements Message {}

    /** Reports that the node cannot reach a quorum. */
    record NoQuorum() implements Message {}

    /** Reports that a waiter receives the lock at its release. */
    record Nominated(Ref session, long seq, long index) implements Message {}

    /** Reports that the nominated waiter has prepared. */
    record SuccessorReady(Ref session, long token, long index) implements Message {}

    /** Reports that commands wait for a disk. */
    record DiskStalled(String text) implements Message {}

    /** Limits the Acquires in flight during an overload. */
    record Throttle(int limit) implements Message {}
}
