package io.github.lockd.internal;

import io.github.lockd.NamedLock;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.net.Loop;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Text;
import java.time.Duration;

/** Implements {@link NamedLock#atMost}. All levels of a re-entered hold share one instance. */
final class HoldLimit {
    private static final long MAX_STOP_TIME = 5 * Clock.SECOND;

    /** The limit in nanoseconds. */
    final long duration;

    private final Validity validity;

    /** Starts the timer. */
    HoldLimit(long duration) {
        this.duration = duration;
        validity = new Validity(Clock.add(Clock.now(), duration));
    }

    /** Restarts the timer, unless the limit has passed. */
    void restart() {
        validity.extend(Clock.add(Clock.now(), duration));
    }

    /** Returns the remaining nanoseconds, or 0. */
    long remaining() {
        return validity.remaining();
    }

    String message() {
        return "time limit of " + Arguments.format(Duration.ofNanos(duration)) + " exceeded";
    }

    WorkResult result() {
        return WorkResult.of(WorkResult.Outcome.INTERRUPTED).withMessage(message());
    }

    /**
     * Applies the limit to a level until its release, because work can also hang after another
     * signal, such as a yield. It runs on the loop.
     */
    void enforce(SessionHold hold) {
        Enforcer enforcer = new Enforcer(hold);
        enforcer.check();
        hold.released.thenRun(() -> enforcer.timer.cancel());
    }

    private final class Enforcer {
        private final SessionHold hold;
        private Loop.Timer timer;

        Enforcer(SessionHold hold) {
            this.hold = hold;
        }

        void check() {
            long remaining = remaining();
            if (remaining > 0) {
                timer = hold.engine.loop.after(remaining, this::check);
                return;
            }
            // The stop time counts from the signal, so that a pause cannot use it up.
            long stopTime = Math.min(MAX_STOP_TIME, hold.engine.config.ttl().toNanos() / 3);
            timer = hold.engine.loop.after(stopTime, this::release);
            hold.end();
        }

        private void release() {
            hold.startRelease(Trace.NONE);
            Log.warn("releasing the lock " + Text.quote(hold.name()) + ", whose work has not stopped: " + message());
        }
    }
}
