package io.github.lockd;

import io.github.lockd.internal.util.InvalidArgumentException;
import java.util.Optional;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;

/** The class of an error of the client. */
public enum ErrorKind {
    /** The cluster has reported that the lock has another holder, or that a job cannot run. */
    BUSY,
    /** The hold has ended, so work under it must stop. */
    LOST,
    /** The cluster is unreachable or overloaded, or the client is closed. A retry may succeed. */
    UNAVAILABLE,
    /** The request or the client's configuration is wrong. A retry would fail again. */
    INVALID;

    /**
     * Returns the class of a {@link LockdException} or of an {@link IllegalArgumentException} of
     * the client, also if a future has wrapped it. The result is empty for all other exceptions,
     * such as those of the work.
     */
    public static Optional<ErrorKind> of(Throwable error) {
        if (error instanceof CompletionException || error instanceof ExecutionException) {
            return of(error.getCause());
        } else if (error instanceof LockdException failure) {
            return Optional.of(failure.kind());
        }
        return error instanceof InvalidArgumentException ? Optional.of(INVALID) : Optional.empty();
    }
}
