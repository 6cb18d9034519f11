package io.github.lockd.internal;

/** Counts the Acquires in flight, and limits them after a node has sent Throttle. */
final class AcquireLimit {
    /** Twice the limit, or 0 if there is none. */
    private long halves;
    private int inFlight;

    boolean hasRoom() {
        return !isSet() || inFlight < halves / 2;
    }

    boolean isSet() {
        return halves > 0;
    }

    void set(int limit) {
        halves = 2L * Math.max(limit, 1);
    }

    void onStarted() {
        inFlight++;
    }

    /** Records that an Acquire is no longer in flight. Two replies raise the limit by one. */
    void onFinished(boolean hasReply) {
        inFlight--;
        if (hasReply && isSet()) {
            halves++;
        }
    }

    /** Ends the limit, unless an Acquire is in flight. */
    void clearIfIdle() {
        if (inFlight == 0) {
            halves = 0;
        }
    }
}
