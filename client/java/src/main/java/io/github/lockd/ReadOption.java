package io.github.lockd;

/** An option for a read. By default, reads are linearizable. */
public enum ReadOption {
    /** Reads the state of the connected node, which may be outdated but needs no quorum. */
    STALE,
    /** Adds the {@link Liveness} of holders and waiters to {@link LockdClient#inspect}. */
    LIVENESS
}
