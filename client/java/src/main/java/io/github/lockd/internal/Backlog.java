package io.github.lockd.internal;

import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableSet;
import java.util.TreeSet;

/**
 * Orders the lock requests that wait to be sent, as the protocol's section "Overload" specifies.
 *
 * <p>The oldest request goes first until a caller gives up. From then on the newest goes first,
 * because the oldest would miss its deadline. Requests for one lock always keep their order. Times
 * are nanoseconds.
 */
final class Backlog<T> {
    private final Map<T, Entry> entries = new LinkedHashMap<>();
    private final Map<String, NavigableSet<Entry>> byName = new HashMap<>();
    /** The entries that are not suspended and are the first for all their names. */
    private final NavigableSet<Entry> ready = new TreeSet<>();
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

    /** Returns whether {@link #take} has a result. */
    boolean hasNext() {
        return !ready.isEmpty();
    }

    /** Returns a copy of the requests. */
    List<T> toList() {
        return List.copyOf(entries.keySet());
    }

    /** Adds a request for distinct lock names. {@code number} is its position in call order. */
    void add(T request, List<String> names, long number, long since) {
        suspend(request, names, number, since);
        resume(request);
    }

    /** Adds a request that is not taken before {@link #resume}, and that delays its successors. */
    void suspend(T request, List<String> names, long number, long since) {
        Entry entry = new Entry(request, names, number, since);
        entries.put(request, entry);
        for (String name : names) {
            NavigableSet<Entry> sameName = byName.computeIfAbsent(name, unused -> new TreeSet<>());
            if (!sameName.isEmpty() && sameName.first().number > number) {
                unready(sameName.first());
            }
            sameName.add(entry);
        }
    }

    void resume(T request) {
        Entry entry = entries.get(request);
        entry.isSuspended = false;
        readyIfFirst(entry, true);
    }

    /** Records that a caller has stopped waiting for a request that had no reply. */
    void onGaveUp(long waited) {
        if (!isEmpty()) {
            giveUpTime = Math.max(giveUpTime, waited);
        }
    }

    /** Removes and returns the request to send next. See {@link #hasNext}. */
    T take(long now) {
        Entry oldest = ready.first();
        // A caller that has waited this long has a later deadline or none, and must not starve.
        Entry next = top == null || now - oldest.since >= 2 * giveUpTime ? oldest : top;
        remove(next, true);
        return next.request;
    }

    /** Removes a request, if it is present. */
    void remove(T request) {
        Entry entry = entries.get(request);
        if (entry != null) {
            remove(entry, false);
        }
    }

    private void remove(Entry entry, boolean isSent) {
        entries.remove(entry.request);
        unready(entry);
        for (String name : entry.names) {
            NavigableSet<Entry> sameName = byName.get(name);
            sameName.remove(entry);
            if (sameName.isEmpty()) {
                byName.remove(name);
            } else {
                readyIfFirst(sameName.first(), isSent);
            }
        }
        if (isEmpty()) {
            giveUpTime = 0;
        }
    }

    private void readyIfFirst(Entry entry, boolean mayOvertake) {
        if (entry.isSuspended || entry.names.stream().anyMatch(name -> byName.get(name).first() != entry)) {
            return;
        }
        if (ready.add(entry) && mayOvertake) {
            entry.below = top;
            if (top != null) {
                top.above = entry;
            }
            top = entry;
        }
    }

    private void unready(Entry entry) {
        ready.remove(entry);
        if (entry == top) {
            top = entry.below;
        }
        if (entry.above != null) {
            entry.above.below = entry.below;
        }
        if (entry.below != null) {
            entry.below.above = entry.above;
        }
        entry.above = null;
        entry.below = null;
    }

    private final class Entry implements Comparable<Entry> {
        final T request;
        final List<String> names;
        final long number;
        final long since;
        boolean isSuspended = true;
        // The neighbors in the stack, or null.
        Entry above;
        Entry below;

        Entry(T request, List<String> names, long number, long since) {
            this.request = request;
            this.names = names;
            this.number = number;
            this.since = since;
        }

        @Override
        public int compareTo(Entry other) {
            return Long.compare(number, other.number);
        }
    }
}
