package io.github.lockd;

import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.wire.Revision;
import java.util.Optional;

/**
 * Selects the events for {@link LockdClient#watch}. It is immutable: each option returns a copy.
 */
public final class Watch {
    private final String name;
    private final boolean prefix;
    private final boolean current;
    private final String revision;

    private Watch(String name, boolean prefix, boolean current, String revision) {
        if (current && revision != null) {
            throw new InvalidArgumentException("a watch cannot have both the current state and a revision");
        }
        this.name = name;
        this.prefix = prefix;
        this.current = current;
        this.revision = revision;
    }

    /** Selects the events of one lock. */
    public static Watch lock(String name) {
        return new Watch(Arguments.name(name), false, false, null);
    }

    /** Selects the events of all locks whose names start with a prefix, which may be empty. */
    public static Watch prefix(String prefix) {
        return new Watch(Arguments.prefix(prefix), true, false, null);
    }

    /** Returns a copy that starts with the current holders and waiters. */
    public Watch withCurrentState() {
        return new Watch(name, prefix, true, revision);
    }

    /** Returns a copy that resumes after the event with the given {@link LockEvent#revision}. */
    public Watch after(String eventRevision) {
        return new Watch(name, prefix, current, Revision.parse(eventRevision).toString());
    }

    /** Returns the name or the prefix. */
    public String name() {
        return name;
    }

    /** Returns whether the name is a prefix. */
    public boolean isPrefix() {
        return prefix;
    }

    /** Returns whether the watch starts with the current state. */
    public boolean hasCurrentState() {
        return current;
    }

    /** Returns the revision after which the watch resumes. */
    public Optional<String> revision() {
        return Optional.ofNullable(revision);
    }
}
