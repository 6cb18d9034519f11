package io.github.lockd.internal;

import io.github.lockd.HoldFunction;
import java.util.Objects;
import java.util.stream.Stream;

/**
 * A task that runs on the current thread. Its requests inherit its deadlines, and its hold cannot
 * end while they block.
 *
 * @param hold the hold of the task
 * @param outer the scope of the enclosing task, which can belong to another client
 * @param deadlines the limits of the tasks
 */
record Scope(SessionHold hold, Scope outer, Deadlines deadlines) {
    /** The scope of a thread without a task. */
    static final Scope NONE = new Scope(null, null, Deadlines.NONE);

    private static final ThreadLocal<Scope> CURRENT = new ThreadLocal<>();

    static Scope current() {
        return Objects.requireNonNullElse(CURRENT.get(), NONE);
    }

    /** Runs a function as the task of a hold. */
    static <T, E extends Exception> T call(SessionHold hold, HoldFunction<T, E> function)
            throws InterruptedException, E {
        Scope outer = CURRENT.get();
        CURRENT.set(new Scope(hold, Objects.requireNonNullElse(outer, NONE), hold.deadlines));
        try {
            hold.check();
            return function.apply(hold);
        } finally {
            CURRENT.set(outer); // a pooled thread must not retain a class of the client
        }
    }

    /** Returns the holds of the tasks, innermost first. */
    Stream<SessionHold> holds() {
        return Stream.iterate(this, scope -> scope != NONE, Scope::outer).map(Scope::hold);
    }
}
