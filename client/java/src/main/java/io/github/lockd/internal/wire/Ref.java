package io.github.lockd.internal.wire;

import java.util.List;
import java.util.UUID;

/** Identifies a session by its ID and the index of the log entry that opened it. */
public record Ref(UUID id, long index) {
    /** Returns whether this is the zero ref, which events use for a lease. */
    public boolean isNone() {
        return index == 0;
    }

    List<Object> fields() {
        return List.of(id, index);
    }
}
