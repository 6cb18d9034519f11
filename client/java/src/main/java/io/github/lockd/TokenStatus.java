package io.github.lockd;

/** The status of a fencing token. */
public enum TokenStatus {
    /** The token belongs to a current holder. */
    VALID,
    /** The lock is held with another token. */
    STALE,
    /** The lock is not held. */
    FREE
}
