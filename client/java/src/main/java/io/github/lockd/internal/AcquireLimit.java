package io.github.lockd.internal;

/** Counts the Acquires in flight, and limits them after a node has sent Throttle. */
final class AcquireLimit {
    /** Twice the limit, or 0 if there is none. */
    private long halves;
    private int inFlight;

    boolean hasRoom() {
        return halves == 0 || inFlight < halves / 2;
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
        if (hasReply && halves > 0) {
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
