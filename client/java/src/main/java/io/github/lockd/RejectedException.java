package io.github.lockd;

/** Thrown if the cluster rejected a request. */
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

    @Override
    public ErrorKind kind() {
        return switch (code) {
            case DEADLOCK -> ErrorKind.BUSY;
            case BEING_BROKEN -> ErrorKind.LOST;
            case EMBARGO, LIMIT_EXCEEDED, OTHER -> ErrorKind.UNAVAILABLE;
            case ALREADY_HELD, WRONG_KIND, INVALID, UNSUPPORTED, UNAUTHENTICATED, FORBIDDEN, NO_POOL ->
                    ErrorKind.INVALID;
        };
    }
}
