package io.github.lockd.guard;

import io.github.lockd.ErrorKind;
import io.github.lockd.LockdException;
import java.net.HttpURLConnection;

/** Thrown if a guard does not admit a request. Respond with the status and the message. */
public class FencingException extends LockdException {
    private static final long serialVersionUID = 1L;

    /** The status code of the response. */
    private final int httpStatus;

    FencingException(int httpStatus, String message, Throwable cause) {
        super(message, cause);
        this.httpStatus = httpStatus;
    }

    /** Returns the exception for a token that could not be checked. The cause may be null. */
    static FencingException unavailable(String message, Throwable cause) {
        return new FencingException(HttpURLConnection.HTTP_UNAVAILABLE, message, cause);
    }

    /**
     * Returns the status code with which to respond.
     *
     * <ul>
     *   <li>400 if the token, the floor or the name of the lock is malformed
     *   <li>412 if the token is stale
     *   <li>428 if the token is missing
     *   <li>503 if the token could not be checked, so that the client may retry
     * </ul>
     */
    public int httpStatus() {
        return httpStatus;
    }

    @Override
    public ErrorKind kind() {
        return switch (httpStatus) {
            case HttpURLConnection.HTTP_PRECON_FAILED -> ErrorKind.LOST;
            case HttpURLConnection.HTTP_UNAVAILABLE -> ErrorKind.UNAVAILABLE;
            default -> ErrorKind.INVALID;
        };
    }
}
