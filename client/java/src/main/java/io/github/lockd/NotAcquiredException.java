package io.github.lockd;

import java.util.Optional;

/** Thrown if a lock was still in use at the end of the wait. */
public class NotAcquiredException extends LockdException {
    private static final long serialVersionUID = 1L;

    /** The identity of a holder, or empty. */
    private final String holder;

    /** Creates an exception with a message and the identity of a holder, which may be empty. */
    public NotAcquiredException(String message, String holder) {
        super(message);
        this.holder = holder;
    }

    /** Returns the identity of a conflicting holder, if the node reported one. */
    public Optional<String> holder() {
        return holder.isEmpty() ? Optional.empty() : Optional.of(holder);
    }

    @Override
    public ErrorKind kind() {
        return ErrorKind.BUSY;
    }
}
