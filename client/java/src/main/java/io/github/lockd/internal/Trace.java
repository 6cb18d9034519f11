package io.github.lockd.internal;

import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import java.util.HexFormat;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The trace context of a caller, as text and as the 25 bytes of the protocol. Both may be null. */
record Trace(String parent, byte[] bytes) {
    static final Trace NONE = new Trace(null, null);

    private static final Pattern SYNTAX =
            Pattern.compile("\\p{XDigit}{2}-(\\p{XDigit}{32})-(\\p{XDigit}{16})-(\\p{XDigit}{2})(-.*)?");

    /** Parses a W3C traceparent, or throws {@link IllegalArgumentException}. */
    static Trace parse(String parent) {
        Matcher parts = SYNTAX.matcher(parent);
        if (!parts.matches()) {
            throw new InvalidArgumentException("invalid traceparent " + Text.quote(parent));
        }
        // OpenTelemetry uses a trace ID of all zeros outside a span.
        if (Ids.parse(parts.group(1)).equals(Ids.NONE)) {
            return NONE;
        }
        return new Trace(parent, HexFormat.of().parseHex(parts.group(1) + parts.group(2) + parts.group(3)));
    }
}
