package io.github.lockd;

import java.util.Optional;

/**
 * An event on a watched lock. Components that do not apply to its kind are empty or zero.
 *
 * @param kind the kind of event
 * @param revision the position of the event, for {@link Watch#after}
 * @param name the lock name
 * @param mode the mode of the hold or wait
 * @param token the fencing token of the hold
 * @param value the value of the hold or wait
 * @param origin the client that holds or waits
 * @param endReason how the hold ended
 * @param breakInfo the break that started, or that ended the hold
 * @param slots the new number of slots
 * @param omitted the number of holders and waiters that a resync left out
 */
public record LockEvent(Kind kind, String revision, String name, LockMode mode, long token, Value value,
        Origin origin, EndReason endReason, Optional<Break> breakInfo, int slots, long omitted) {

    /** The kinds of event. */
    public enum Kind {
        /** The lock was granted. */
        GRANTED,
        /** A hold ended. */
        ENDED,
        /** A request joined the queue. */
        WAITING,
        /** A request left the queue without a grant. */
        GAVE_UP,
        /** The holder replaced its value. */
        VALUE,
        /** An operator started to break a hold. */
        BREAKING,
        /** An operator set the number of slots. */
        SLOTS,
        /** Earlier events are void. The current holders and waiters follow. */
        RESYNC,
        /** The state that followed {@link #RESYNC} is complete. */
        CURRENT
    }
}
