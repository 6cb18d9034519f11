package io.github.lockd;

/**
 * Thrown if the cluster is unreachable or overloaded. A lock request has been withdrawn. After a
 * run with a schedule, the message states that the work is done, but is not recorded.
 */
public final class UnavailableException extends LockdException {
    private static final long serialVersionUID = 1L;

    /** Creates an exception with a message. */
    public UnavailableException(String message) {
        super(message);
    }
}
