package io.github.lockd.internal;

import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import java.util.HexFormat;

/** The trace context of a caller, as text and as the 25 bytes of the protocol. Both may be null. */
record Trace(String parent, byte[] bytes) {
    static final Trace NONE = new Trace(null, null);

    // The positions of the hyphens in VERSION-TRACE-SPAN-FLAGS, after which more fields may follow.
    private static final int VERSION_END = 2;
    private static final int TRACE_END = 35;
    private static final int SPAN_END = 52;
    private static final int FLAGS_END = 55;
    /** OpenTelemetry uses this trace ID outside a span. */
    private static final String NO_TRACE_ID = "0".repeat(32);

    /** Parses a W3C traceparent, or throws {@link IllegalArgumentException}. */
    static Trace parse(String parent) {
        boolean hasFields = parent.startsWith("-", VERSION_END) && parent.startsWith("-", TRACE_END)
                && parent.startsWith("-", SPAN_END)
                && (parent.length() == FLAGS_END || parent.startsWith("-", FLAGS_END));
        if (!hasFields || !HexFormat.isHexDigit(parent.charAt(0)) || !HexFormat.isHexDigit(parent.charAt(1))) {
            throw new InvalidArgumentException("invalid traceparent " + Text.quote(parent));
        }
        String digits = parent.substring(VERSION_END + 1, TRACE_END) + parent.substring(TRACE_END + 1, SPAN_END)
                + parent.substring(SPAN_END + 1, FLAGS_END);
        byte[] bytes = HexFormat.of().parseHex(digits);
        return digits.startsWith(NO_TRACE_ID) ? NONE : new Trace(parent, bytes);
    }
}
