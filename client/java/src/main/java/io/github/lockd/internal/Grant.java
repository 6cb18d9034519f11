package io.github.lockd.internal;

import io.github.lockd.EndReason;
import io.github.lockd.PreviousHold;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.wire.Message;
import java.util.List;

/** The immutable part of a hold. {@code slot} counts from 1, and is 0 if there is none. */
record Grant(List<String> names, long token, long floor, int slot, PreviousHold previous, String item, int poolCount) {
    /** The previous hold of a grant whose outcome the client has not received. */
    static final PreviousHold NO_PREVIOUS = new PreviousHold(EndReason.UNKNOWN, 0, WorkResult.unknown());

    static Grant of(List<String> names, Message.Outcome outcome) {
        return new Grant(names, outcome.token(), outcome.floor(), outcome.slot(), outcome.previous(), outcome.item(),
                outcome.poolCount());
    }
}
