package io.github.lockd.internal;

import io.github.lockd.LockMode;
import java.util.EnumMap;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** Records which locks each thread owns through the {@link LockView}s of one client. */
final class Ownerships {
    private final ThreadLocal<Map<String, Ownership>> byName = new ThreadLocal<>();

    /** Returns the current thread's ownership of any of the names, or null. */
    Ownership find(List<String> names) {
        Map<String, Ownership> owned = Objects.requireNonNullElse(byName.get(), Map.of());
        return names.stream().map(owned::get).filter(Objects::nonNull).findFirst().orElse(null);
    }

    /** Makes the current thread the owner of a hold. */
    Ownership add(SessionHold hold) {
        if (byName.get() == null) {
            byName.set(new HashMap<>());
        }
        Ownership ownership = new Ownership(hold, Interrupter.start(hold));
        hold.names().forEach(name -> byName.get().put(name, ownership));
        return ownership;
    }

    void remove(Ownership ownership) {
        ownership.hold.names().forEach(byName.get()::remove);
        if (byName.get().isEmpty()) {
            byName.remove();
        }
    }

    /** A hold, and the number of times that its thread has entered it in each mode. */
    static final class Ownership {
        final SessionHold hold;
        final Interrupter interrupter;
        final Map<LockMode, Integer> entries = new EnumMap<>(LockMode.class);

        private Ownership(SessionHold hold, Interrupter interrupter) {
            this.hold = hold;
            this.interrupter = interrupter;
        }

        /** Returns whether the hold gives all the protection that a request asks for. */
        boolean covers(LockSpec request) {
            LockSpec held = hold.spec;
            boolean isDowngrade = held.mode == LockMode.EXCLUSIVE && request.mode == LockMode.SHARED;
            return (held.mode == request.mode || isDowngrade) && held.slotCount >= request.slotCount
                    && held.names.containsAll(request.names);
        }
    }
}
