package io.github.lockd.internal.wire;

import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import java.util.UUID;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A position in the stream of events.
 *
 * @param incarnation the cluster incarnation, or zero during a resync
 * @param index the log index
 * @param position the position among the events of that index, or {@link #END}
 */
public record Revision(UUID incarnation, long index, long position) {
    /** The position after all events of an index: 2^64-1. */
    public static final long END = -1;

    private static final Pattern SYNTAX = Pattern.compile("(\\p{XDigit}{32})-(\\d{1,18})(?:\\.(\\d{1,18}))?");

    /** Parses the result of {@link #toString}, or throws {@link IllegalArgumentException}. */
    public static Revision parse(String text) {
        Matcher parts = SYNTAX.matcher(text.strip());
        if (!parts.matches()) {
            throw new InvalidArgumentException("invalid revision " + Text.quote(text) + ": use that of an event");
        }
        long position = parts.group(3) == null ? END : Long.parseLong(parts.group(3));
        return new Revision(Ids.parse(parts.group(1)), Long.parseLong(parts.group(2)), position);
    }

    @Override
    public String toString() {
        return Ids.format(incarnation) + "-" + index + (position == END ? "" : "." + position);
    }
}
