package io.github.lockd.internal;

import java.util.ArrayDeque;
import java.util.NavigableSet;
import java.util.Queue;
import java.util.TreeSet;

/** Delays actions until the work that was pending before them has finished. It runs on the loop. */
final class Barrier {
    private final NavigableSet<Long> pending = new TreeSet<>();
    private final Queue<Delayed> delayed = new ArrayDeque<>();
    private long count;

    /** Registers work, and returns the action that reports its end. */
    Runnable begin() {
        count++;
        long number = count;
        pending.add(number);
        return () -> end(number);
    }

    boolean isEmpty() {
        return pending.isEmpty();
    }

    /** Runs an action as soon as all work that is pending now has finished. */
    void after(Runnable action) {
        if (pending.isEmpty() && delayed.isEmpty()) {
            action.run();
        } else {
            delayed.add(new Delayed(count, action));
        }
    }

    /** Runs an action as soon as no work is pending, including work that begins later. */
    void afterAll(Runnable action) {
        after(pending.isEmpty() ? action : () -> afterAll(action));
    }

    private void end(long number) {
        pending.remove(number);
        while (!delayed.isEmpty() && (pending.isEmpty() || pending.first() > delayed.element().last)) {
            delayed.remove().action.run();
        }
    }

    private record Delayed(long last, Runnable action) {}
}
