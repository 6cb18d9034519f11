package io.github.lockd;

/**
 * Thrown if a job has not succeeded in its period, and this call does not complete it. The message
 * states the cause, such as a failed run without further attempts, or a run that is overdue.
 */
public final class MissedException extends NotAcquiredException {
    private static final long serialVersionUID = 1L;

    /** Whether the period had ended. */
    private final boolean isPeriodOver;

    /** Creates an exception with a message and the identity of a holder, which may be empty. */
    public MissedException(String message, String holder) {
        this(message, holder, false);
    }

    /** Creates an exception that also states whether the period had ended. */
    public MissedException(String message, String holder, boolean isPeriodOver) {
        super(message, holder);
        this.isPeriodOver = isPeriodOver;
    }

    /** Returns whether the period had ended, so that a new call would belong to a later one. */
    public boolean isPeriodOver() {
        return isPeriodOver;
    }
}
