package io.github.lockd;

/**
 * Reports that work has run past its {@linkplain NamedLock#deadline deadline}. The lock was not
 * lost. The work is at fault, so the exception has no {@link ErrorKind}.
 */
public final class DeadlineExceededException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** Creates an exception with a message. */
    public DeadlineExceededException(String message) {
        super(message);
    }
}
