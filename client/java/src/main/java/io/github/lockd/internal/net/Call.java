package io.github.lockd.internal.net;

import io.github.lockd.internal.wire.Message;

/**
 * A request that the {@link Transport} repeats until it has a response. Every attempt has its own
 * request ID, and the response to any of them counts. A link carries one attempt at a time.
 */
public abstract class Call {
    State state = State.NEW;
    int failures;
    /** The attempts that have not failed without effect. */
    int liveAttempts;
    long firstSentAt;

    /** Returns the frame of one attempt. */
    protected abstract byte[] frame(long id);

    /** Handles a response that is not a failure, to the attempt that was sent at {@code sentAt}. */
    protected abstract void onResponse(Message.Response response, long sentAt);

    /** Handles a failure that a retry would not resolve. Another attempt may still take effect. */
    protected abstract void onFailure(Message.Failure failure);

    /** Handles a failure after which the call waits for a retry. */
    protected void onPostponed(Message.Failure failure) {}

    /** Reports that the last live attempt of a withdrawn call has failed without effect. */
    protected void onNoEffect() {}

    /** Repeats a postponed call. */
    protected void resume(Transport transport) {
        transport.send(this);
    }

    /** Returns whether the call is sent even if many others are in flight. */
    protected boolean isUrgent() {
        return false;
    }

    /** Returns the time of the first attempt that can have taken effect. */
    public final long firstSentAt() {
        return firstSentAt;
    }

    /** Returns whether an attempt has taken effect or still can. */
    public final boolean mayTakeEffect() {
        return liveAttempts > 0;
    }

    /** Returns whether a response may be to a duplicate of an attempt that has taken effect. */
    public final boolean isRepeated() {
        return liveAttempts > 1;
    }

    enum State { NEW, WAITING, IN_FLIGHT, POSTPONED, PARKED, DONE }
}
