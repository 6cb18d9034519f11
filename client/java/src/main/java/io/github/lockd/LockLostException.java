package io.github.lockd;

import java.util.Optional;

/** Reports that a hold has ended, so that work under it must stop. */
public class LockLostException extends LockdException {
    private static final long serialVersionUID = 1L;

    /** The reason that the hold ended. */
    private final Reason reason;
    /** The break that ended the hold, or null. */
    private final Break breakInfo;

    /** Creates an exception. {@code breakInfo} is null unless an operator broke the hold. */
    public LockLostException(Reason reason, String message, Break breakInfo) {
        super(message);
        this.reason = reason;
        this.breakInfo = breakInfo;
    }

    /** Returns the reason that the hold ended. */
    public Reason reason() {
        return reason;
    }

    /** Returns the break that ended the hold, if the node reported one. */
    public Optional<Break> breakInfo() {
        return Optional.ofNullable(breakInfo);
    }

    @Override
    public ErrorKind kind() {
        return ErrorKind.LOST;
    }

    /** The reasons that a hold ends. */
    public enum Reason {
        /** The deadline or the time limit passed, or the cluster no longer has the hold. */
        EXPIRED,
        /** An operator broke the hold. */
        BROKEN,
        /**
         * The hold made way for a higher priority, another thread handed it over, or it is a shard
         * that its member must give up.
         */
        YIELDED,
        /** The client was closed. */
        CLOSED,
        /** The application released the hold, or took over the lease. */
        RELEASED
    }
}
