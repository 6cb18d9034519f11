package io.github.lockd;

/** Thrown to the request for a run of a job if another run has succeeded in the same period. */
public final class SkippedException extends NotAcquiredException {
    private static final long serialVersionUID = 1L;

    /** Creates an exception with a message and the identity of a holder, which may be empty. */
    public SkippedException(String message, String holder) {
        super(message, holder);
    }
}
