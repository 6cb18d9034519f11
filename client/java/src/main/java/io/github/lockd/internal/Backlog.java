package io.github.lockd.internal;

import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Orders the lock requests that wait to be sent, as the protocol's section "Overload" specifies.
 *
 * <p>The oldest request goes first until a caller gives up. From then on the newest goes first,
 * because the oldest would miss its deadline. Requests for one lock always keep their order. Times
 * are nanoseconds, and each change takes constant time per lock name.
 */
final class Backlog<T> {
    /** The requests, oldest first. */
    private final Map<T, Entry> entries = new LinkedHashMap<>();
    private final Map<String, Set<Entry>> byName = new HashMap<>();
    /** The top of the stack of entries that may overtake others, or null. */
    private Entry top;
    /** The longest wait of a caller that gave up since the backlog was last empty. */
    private long giveUpTime;

    boolean isEmpty() {
        return entries.isEmpty();
    }

    boolean contains(T request) {
        return entries.containsKey(request);
    }

    /** Returns a copy of the requests, oldest first. */
    List<T> toList() {
        return List.copyOf(entries.keySet());
    }

    /** Adds a request for distinct lock names. */
    void add(T request, List<String> names, long now) {
        Entry entry = new Entry(request, names, now);
        entries.put(request, entry);
        for (String name : names) {
            byName.computeIfAbsent(name, unused -> new LinkedHashSet<>(2)).add(entry);
        }
        stackIfFirst(entry);
    }

    /** Records that a caller has stopped waiting for a request that had no reply. */
    void onGaveUp(long waited) {
        if (!isEmpty()) {
            giveUpTime = Math.max(giveUpTime, waited);
        }
    }

    /** Removes and returns the request to send next. The backlog must not be empty. */
    T take(long now) {
        Entry oldest = entries.values().iterator().next();
        // A caller that has waited this long has a later deadline or none, and must not starve.
        Entry next = top == null || now - oldest.since >= 2 * giveUpTime ? oldest : top;
        remove(next.request);
        for (String name : next.names) {
            if (byName.containsKey(name)) {
                stackIfFirst(firstFor(name));
            }
        }
        return next.request;
    }

    /** Removes a request, if it is present. */
    void remove(T request) {
        Entry entry = entries.remove(request);
        if (entry == null) {
            return;
        }
        unstack(entry);
        for (String name : entry.names) {
            Set<Entry> sameName = byName.get(name);
            sameName.remove(entry);
            if (sameName.isEmpty()) {
                byName.remove(name);
            }
        }
        if (isEmpty()) {
            giveUpTime = 0;
        }
    }

    private Entry firstFor(String name) {
        return byName.get(name).iterator().next();
    }

    private void stackIfFirst(Entry entry) {
        for (String name : entry.names) {
            if (firstFor(name) != entry) {
                return;
            }
        }
        if (entry != top && entry.above == null) {
            entry.below = top;
            if (top != null) {
                top.above = entry;
            }
            top = entry;
        }
    }

    private void unstack(Entry entry) {
        if (entry == top) {
            top = entry.below;
        }
        if (entry.above != null) {
            entry.above.below = entry.below;
        }
        if (entry.below != null) {
            entry.below.above = entry.above;
        }
    }

    private final class Entry {
        final T request;
        final List<String> names;
        final long since;
        // The neighbors in the stack, or null.
        Entry above;
        Entry below;

        Entry(T request, List<String> names, long since) {
            this.request = request;
            this.names = names;
            this.since = since;
        }
    }
}
