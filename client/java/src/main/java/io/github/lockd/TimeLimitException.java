package io.github.lockd;

/** Reports that a hold has exceeded its {@linkplain NamedLock#atMost time limit}. */
public final class TimeLimitException extends LockLostException {
    private static final long serialVersionUID = 1L;

    /** Creates an exception with the reason {@code EXPIRED}. */
    public TimeLimitException(String message) {
        super(Reason.EXPIRED, message, null);
    }
}
