package io.github.lockd;

/** The base class of the client's exceptions. */
public class LockdException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** Creates an exception with a message. */
    public LockdException(String message) {
        super(message);
    }

    /** Creates an exception with a message and a cause. */
    public LockdException(String message, Throwable cause) {
        super(message, cause);
    }

    /** Returns the class of the error. See also {@link ErrorKind#of}. */
    public ErrorKind kind() {
        return ErrorKind.UNAVAILABLE;
    }
}
