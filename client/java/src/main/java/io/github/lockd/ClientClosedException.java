package io.github.lockd;

/** Thrown by a request on a closed client, and by a closed {@link EventStream}. */
public final class ClientClosedException extends LockdException {
    private static final long serialVersionUID = 1L;

    /** Creates an exception with a message. */
    public ClientClosedException(String message) {
        super(message);
    }
}
