package io.github.lockd;

import io.github.lockd.internal.util.InvalidArgumentException;
import java.util.Objects;
import java.util.OptionalInt;

/**
 * A holder's report on its work. The next holder and the history receive it.
 *
 * @param outcome how the work ended
 * @param exitCode an exit code, which requires an outcome
 * @param message a text for operators, which requires an outcome. It is cut to 256 bytes.
 */
public record WorkResult(Outcome outcome, OptionalInt exitCode, String message) {
    /** Rejects an exit code or a message without an outcome. */
    public WorkResult {
        Objects.requireNonNull(outcome, "outcome");
        Objects.requireNonNull(exitCode, "exitCode");
        Objects.requireNonNull(message, "message");
        if (outcome == Outcome.UNKNOWN && (exitCode.isPresent() || !message.isEmpty())) {
            throw new InvalidArgumentException("an exit code or a message requires an outcome");
        }
    }

    /** Returns a result with only an outcome. */
    public static WorkResult of(Outcome outcome) {
        return new WorkResult(outcome, OptionalInt.empty(), "");
    }

    /** Returns the result of a holder that reports nothing. */
    public static WorkResult unknown() {
        return of(Outcome.UNKNOWN);
    }

    /** Returns a copy with an exit code. */
    public WorkResult withExitCode(int code) {
        return new WorkResult(outcome, OptionalInt.of(code), message);
    }

    /** Returns a copy with a message. Everyone who can see the lock can read it. */
    public WorkResult withMessage(String text) {
        return new WorkResult(outcome, exitCode, text);
    }

    /** The ways in which work ends. */
    public enum Outcome {
        /** The holder reported nothing. */
        UNKNOWN,
        /** The work finished. */
        SUCCEEDED,
        /** The work ended with an error. */
        FAILED,
        /** The work was stopped, or its lock was lost. */
        INTERRUPTED
    }
}
