package io.github.lockd;

/** The node to which a client moves, if that node is reachable. */
public enum NodePreference {
    /** The leader, which saves a round trip per request. */
    LEADER,
    /** A learner, or else a follower. This keeps the load of many clients off the leader. */
    LEARNERS
}
