package io.github.lockd;

/** Thrown to a request with {@link NamedLock#retryFailed} if another run has succeeded. */
public final class SkippedException extends NotAcquiredException {
    private static final long serialVersionUID = 1L;

    /** Creates an exception with a message and the identity of a holder, which may be empty. */
    public SkippedException(String message, String holder) {
        super(message, holder);
    }
}
