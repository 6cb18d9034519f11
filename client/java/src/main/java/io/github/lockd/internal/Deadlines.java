package io.github.lockd.internal;

import io.github.lockd.internal.util.Clock;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;

/**
 * The deadlines that a request inherits from enclosing holds, as times of the {@link Clock}. Each
 * ends when its hold is released, so the results can only grow.
 */
final class Deadlines {
    static final Deadlines NONE = new Deadlines(List.of());

    private final List<Limit> limits;

    private Deadlines(List<Limit> limits) {
        this.limits = limits;
    }

    /** Returns the deadline of one hold. */
    static Deadlines of(long deadline, AtomicBoolean isOver) {
        return deadline == Clock.FOREVER ? NONE : new Deadlines(List.of(new Limit(deadline, isOver)));
    }

    Deadlines and(Deadlines other) {
        if (this == NONE || other == NONE) {
            return this == NONE ? other : this;
        }
        return new Deadlines(Stream.concat(limits.stream(), other.limits.stream())
                .filter(limit -> !limit.isOver.get()).distinct().toList());
    }

    long deadline() {
        long earliest = Clock.FOREVER;
        for (Limit limit : limits) {
            earliest = limit.isOver.get() ? earliest : Math.min(earliest, limit.deadline);
        }
        return earliest;
    }

    /** It has no reference to its hold, which endless chains of work would retain. */
    private record Limit(long deadline, AtomicBoolean isOver) {}
}
