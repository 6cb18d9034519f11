package io.github.lockd.internal;

import io.github.lockd.Break;
import io.github.lockd.EndReason;
import io.github.lockd.LockLostException;
import io.github.lockd.TimeLimitException;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Message;

/** The cause of the end of a hold. {@code breakInfo} may be null. */
record End(LockLostException.Reason reason, String detail, Break breakInfo, boolean isTimeLimit) {
    static final End RELEASED = new End(LockLostException.Reason.RELEASED, "it was released", null);
    static final End CLOSED = new End(LockLostException.Reason.CLOSED, "the client was closed", null);
    static final End YIELDED =
            new End(LockLostException.Reason.YIELDED, "a candidate with a higher priority is waiting", null);
    static final End HANDED_OVER = new End(LockLostException.Reason.YIELDED, "it is being handed over", null);
    static final End MOVED = new End(LockLostException.Reason.YIELDED, "the shard is moving", null);
    static final End LEFT = new End(LockLostException.Reason.YIELDED, "its member is leaving the pool", null);
    static final End UNCONFIRMED = expired("the cluster did not confirm the session in time");
    static final End GONE = expired("the cluster no longer has the hold");

    End(LockLostException.Reason reason, String detail, Break breakInfo) {
        this(reason, detail, breakInfo, false);
    }

    static End exceeded(HoldLimit limit) {
        return new End(LockLostException.Reason.EXPIRED, limit.message(), null, true);
    }

    static End expired(String detail) {
        return new End(LockLostException.Reason.EXPIRED, detail, null);
    }

    static End revoked(Message.Revoked revoked) {
        if (revoked.reason() != EndReason.BROKEN) {
            return expired(revoked.reason() == EndReason.HANDED_OVER ? "it was taken over" : "it expired");
        }
        Break info = revoked.breakInfo();
        String operator = info.operator().isEmpty() ? "an operator" : Text.quote(info.operator());
        String reason = info.reason().isEmpty() ? "" : ": " + Text.quote(info.reason());
        return new End(LockLostException.Reason.BROKEN, "it was broken by " + operator + reason, info);
    }

    boolean isLoss() {
        return reason != LockLostException.Reason.RELEASED;
    }

    /** Returns whether the lock is freed even if the application does not release it. */
    boolean isInvoluntary() {
        return reason == LockLostException.Reason.EXPIRED || reason == LockLostException.Reason.BROKEN;
    }

    /** Returns a new exception, so that each thread has its own stack trace. */
    LockLostException toException(String name) {
        String message = "lock " + Text.quote(name) + " is no longer held: " + detail;
        return isTimeLimit ? new TimeLimitException(message) : new LockLostException(reason, message, breakInfo);
    }
}
