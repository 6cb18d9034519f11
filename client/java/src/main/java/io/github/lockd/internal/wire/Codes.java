package io.github.lockd.internal.wire;

import io.github.lockd.ErrorCode;
import io.github.lockd.MissedException;
import io.github.lockd.RejectedException;
import io.github.lockd.internal.util.Text;

/** The outcome and failure codes on which the client acts. */
public final class Codes {
    public static final int OK = 1;
    public static final int GRANTED = 2;
    public static final int REENTERED = 3;
    public static final int QUEUED = 4;
    public static final int HELD = 5;
    public static final int TIMED_OUT = 6;
    public static final int NOT_HELD = 8;
    public static final int GONE = 9;
    public static final int ALREADY_HELD = 10;
    public static final int WRONG_KIND = 11;
    public static final int SESSION_UNKNOWN = 12;
    public static final int INVALID = 15;
    public static final int EMBARGO = 16;
    public static final int DEADLOCK = 22;
    public static final int SKIPPED = 27;
    public static final int NO_POOL = 34;
    public static final int MOVE = 35;
    public static final int UNSUPPORTED = 101;
    public static final int WRONG_CLUSTER = 104;
    public static final int UNAUTHENTICATED = 105;
    public static final int DISK_FULL = 108;
    public static final int NO_LEADER = 109;

    private static final int FIRST_MISSED = 28;
    private static final int PERIOD_OVER = 31;
    private static final int LAST_MISSED = 33;
    private static final int FIRST_RETRYABLE = 107;
    private static final int LAST_RETRYABLE = 113;

    private Codes() {}

    /** Returns whether a request that failed with the code can succeed later or on another node. */
    public static boolean isRetryable(int code) {
        return code >= FIRST_RETRYABLE && code <= LAST_RETRYABLE;
    }

    /** Returns whether the code means that the period of a job has not succeeded. */
    public static boolean isMissed(int code) {
        return code >= FIRST_MISSED && code <= LAST_MISSED;
    }

    /** Returns the exception for a code that {@link #isMissed}. {@code holder} may be empty. */
    public static MissedException missed(String subject, int code, String holder) {
        String cause = switch (code) {
            case 28 -> "the job has failed in this period, and this call cannot retry it";
            case 29 -> "other work, or the run of another period, holds the job's lock";
            case 30 -> "this period's run is still in progress";
            case PERIOD_OVER -> "the period has ended without a success, or this host's clock is behind";
            case 32 -> "the period has not begun, so this host's clock is ahead of the cluster's";
            default -> "the cluster's job table is full; remove unused jobs with \"lockd jobs forget\"";
        };
        String suffix = holder.isEmpty() ? "" : " (held by " + Text.quote(holder) + ")";
        return new MissedException(subject + ": " + cause + suffix, holder, code == PERIOD_OVER);
    }

    /** Returns the exception for a final code. {@code detail} may be empty. */
    public static RejectedException rejection(String subject, int code, String detail) {
        Meaning meaning = meaning(code);
        String suffix = detail.isEmpty() ? "" : ": " + Text.escape(detail);
        return new RejectedException(meaning.code, subject + ": " + meaning.text + suffix);
    }

    private static Meaning meaning(int code) {
        return switch (code) {
            case ALREADY_HELD -> new Meaning(ErrorCode.ALREADY_HELD, "already held");
            case WRONG_KIND -> new Meaning(ErrorCode.WRONG_KIND, "in use as another kind of lock");
            case INVALID, 100, 102 -> new Meaning(ErrorCode.INVALID, "invalid request");
            case EMBARGO -> new Meaning(ErrorCode.EMBARGO,
                    "the cluster was restored and grants no locks until lockd cluster end-wait is run "
                            + "or its embargo ends");
            case 17 -> new Meaning(ErrorCode.LIMIT_EXCEEDED, "the session has too many holds");
            case 18 -> new Meaning(ErrorCode.LIMIT_EXCEEDED, "the session has too many waits");
            case 19 -> new Meaning(ErrorCode.LIMIT_EXCEEDED, "the lock has too many waiters");
            case 20 -> new Meaning(ErrorCode.LIMIT_EXCEEDED, "the session has too many requests for this lock");
            case DEADLOCK -> new Meaning(ErrorCode.DEADLOCK, "deadlock");
            case 23 -> new Meaning(ErrorCode.BEING_BROKEN, "an operator is breaking the lease");
            case NO_POOL -> new Meaning(ErrorCode.NO_POOL, "no such pool");
            case 36 -> new Meaning(ErrorCode.INVALID, "the pool has the maximum number of members");
            case UNSUPPORTED, 103 -> new Meaning(ErrorCode.UNSUPPORTED, "unsupported by the node");
            case 105 -> new Meaning(ErrorCode.UNAUTHENTICATED, "unauthenticated");
            case 106 -> new Meaning(ErrorCode.FORBIDDEN, "forbidden");
            case 114 -> new Meaning(ErrorCode.LIMIT_EXCEEDED, "the cluster's memory budget is used up");
            default -> new Meaning(ErrorCode.OTHER, "rejected with code " + code);
        };
    }

    private record Meaning(ErrorCode code, String text) {}
}
