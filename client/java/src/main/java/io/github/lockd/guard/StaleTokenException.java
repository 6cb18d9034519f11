package io.github.lockd.guard;

import java.net.HttpURLConnection;

/** Thrown if a token belongs to a hold that has been superseded. Its HTTP status is 412. */
public final class StaleTokenException extends FencingException {
    private static final long serialVersionUID = 1L;

    /** Creates an exception with a message, for example after a database has rejected a token. */
    public StaleTokenException(String message) {
        super(HttpURLConnection.HTTP_PRECON_FAILED, message, null);
    }
}
