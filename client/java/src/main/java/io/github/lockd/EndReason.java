package io.github.lockd;

/** The way in which a hold ended. */
public enum EndReason {
    /** The hold has not ended, or the cluster has no record of it. */
    UNKNOWN,
    /** The holder released it. */
    RELEASED,
    /** The holder closed its session. */
    CLOSED,
    /** Its session or lease expired. */
    EXPIRED,
    /** An operator broke it. */
    BROKEN,
    /** A successor took it over. */
    HANDED_OVER,
    /** The cluster was restored from a backup. */
    FORGOTTEN
}
