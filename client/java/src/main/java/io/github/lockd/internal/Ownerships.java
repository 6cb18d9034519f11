package io.github.lockd.internal;

import io.github.lockd.LockMode;
import java.util.EnumMap;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;

/** Records which locks each thread owns through the {@link LockView}s of one client. */
final class Ownerships {
    private final ThreadLocal<Map<String, Ownership>> byName = new ThreadLocal<>();

    boolean isEmpty() {
        return byName.get() == null;
    }

    /** Returns the current thread's holds of the names. */
    Stream<SessionHold> holdsOf(List<String> names) {
        return findAll(names).map(ownership -> ownership.hold).distinct();
    }

    /** Returns the current thread's ownership of any of the names, or null. */
    Ownership find(List<String> names) {
        return findAll(names).findFirst().orElse(null);
    }

    /** Works like {@link #find}, but releases and skips the holds that the thread has abandoned. */
    Ownership findForEntry(List<String> names) {
        for (Ownership ownership : findAll(names).toList()) {
            if (!ownership.isAbandoned()) {
                return ownership;
            }
            ownership.interrupter.detach();
            ownership.hold.startRelease();
        }
        return null;
    }

    private Stream<Ownership> findAll(List<String> names) {
        Map<String, Ownership> owned = Objects.requireNonNullElse(byName.get(), Map.of());
        return names.stream().map(owned::get).filter(Objects::nonNull);
    }

    /** Makes the current thread the owner of a hold. */
    Ownership add(SessionHold hold) {
        if (byName.get() == null) {
            byName.set(new HashMap<>());
        }
        Ownership ownership = new Ownership(hold, Interrupter.start(hold));
        for (String name : hold.names()) {
            Ownership abandoned = byName.get().put(name, ownership);
            if (abandoned != null) {
                abandoned.replaced.clear();
                ownership.replaced.put(name, abandoned);
            }
        }
        return ownership;
    }

    void remove(Ownership ownership) {
        ownership.hold.names().forEach(name -> byName.get().remove(name, ownership));
        byName.get().putAll(ownership.replaced);
        if (byName.get().isEmpty()) {
            byName.remove();
        }
    }

    /** A hold, and the number of times that its thread has entered it in each mode. */
    static final class Ownership {
        final SessionHold hold;
        final Interrupter interrupter;
        final Map<LockMode, Integer> entries = new EnumMap<>(LockMode.class);

        /** The abandoned ownerships that this one hides. A late unlock must still report a loss. */
        private final Map<String, Ownership> replaced = new HashMap<>();
        /** The number of times that the thread has found the hold ended. */
        private long denials;

        private Ownership(SessionHold hold, Interrupter interrupter) {
            this.hold = hold;
            this.interrupter = interrupter;
        }

        /** Returns whether the hold is valid, to a thread that may otherwise skip an unlock. */
        boolean reportHeld() {
            End end = hold.end();
            if (end == null) {
                return true;
            }
            denials++;
            if (end.isInvoluntary() && isAbandoned()) {
                interrupter.dismiss();
                hold.forgetTask();
            }
            return false;
        }

        /** Returns whether the thread has had a reason to skip every unlock that it owes. */
        private boolean isAbandoned() {
            return denials > 0 && denials >= entries.values().stream().mapToInt(count -> count).sum();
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
