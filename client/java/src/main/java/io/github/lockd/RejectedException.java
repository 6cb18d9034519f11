package io.github.lockd;

/** Thrown if the cluster rejected a request, and a retry would not help. */
public final class RejectedException extends LockdException {
    private static final long serialVersionUID = 1L;

    /** The reason for the rejection. */
    private final ErrorCode code;

    /** Creates an exception with a code and a message. */
    public RejectedException(ErrorCode code, String message) {
        super(message);
        this.code = code;
    }

    /** Returns the reason for the rejection. */
    public ErrorCode code() {
        return code;
    }
}
