package io.github.lockd;

/**
 * Thrown if a job has not succeeded in its period, and this call does not complete it. The message
 * states the cause, such as a failed run without further attempts, or a run that is overdue.
 */
public final class MissedException extends NotAcquiredException {
    private static final long serialVersionUID = 1L;

    /** Creates an exception with a message and the identity of a holder, which may be empty. */
    public MissedException(String message, String holder) {
        super(message, holder);
    }
}
