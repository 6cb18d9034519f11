package io.github.lockd;

/** The reason for a {@link RejectedException}. */
public enum ErrorCode {
    /** The request would wait for a hold of its own task, parent or ancestor. */
    ALREADY_HELD,
    /** The name is in use as another kind of lock. */
    WRONG_KIND,
    /** An argument is outside the cluster's limits. */
    INVALID,
    /** The cluster was restored, and renews no leases yet. */
    EMBARGO,
    /** The session, the lock or the cluster has reached a limit on holds, waits or memory. */
    LIMIT_EXCEEDED,
    /** The request would wait for its parent through other waiters. */
    DEADLOCK,
    /** An operator is breaking the lease. */
    BEING_BROKEN,
    /** The node does not support the request or the client's protocol version. */
    UNSUPPORTED,
    /** The credential is missing or invalid. */
    UNAUTHENTICATED,
    /** The client lacks a permission, or has reached a quota. */
    FORBIDDEN,
    /** The pool does not exist, or has been deleted. */
    NO_POOL,
    /** Another reason, which the message describes. */
    OTHER
}
