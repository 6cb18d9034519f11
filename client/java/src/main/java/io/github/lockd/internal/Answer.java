package io.github.lockd.internal;

import io.github.lockd.RejectedException;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;

/**
 * The final response to a request.
 *
 * @param response a reply or a failure
 * @param sentAt the time at which the answered attempt was sent
 * @param isRepeated whether an earlier attempt may have taken effect
 */
record Answer(Message.Response response, long sentAt, boolean isRepeated) {
    /** Stands for the response to a command whose session was lost. */
    static final Answer SESSION_LOST = new Answer(new Message.Failure(0, Codes.SESSION_UNKNOWN, true, 0, ""), 0, false);

    /** Returns the outcome or failure code. It is OK for the reply to a read. */
    int code() {
        if (response instanceof Message.Failure failure) {
            return failure.code();
        }
        return response instanceof Message.Reply reply ? reply.outcome().code() : Codes.OK;
    }

    boolean isFailure() {
        return response instanceof Message.Failure;
    }

    /** Returns whether the hold that the request names does not exist. */
    boolean isGone() {
        return code() == Codes.GONE || code() == Codes.NOT_HELD;
    }

    Message.Reply reply() {
        return (Message.Reply) response;
    }

    RejectedException rejection(String subject) {
        return Codes.rejection(subject, code(), response instanceof Message.Failure failure ? failure.text() : "");
    }
}
