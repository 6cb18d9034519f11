package io.github.lockd.internal.util;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.concurrent.TimeUnit;

/** Formats text that comes from users or peers. */
public final class Text {
    private Text() {}

    /** Returns the text in double quotes, with control characters escaped. */
    public static String quote(String text) {
        return '"' + escape(text.replace("\\", "\\\\").replace("\"", "\\\"")) + '"';
    }

    /** Escapes the characters that could control a terminal or forge a log line. */
    public static String escape(String text) {
        StringBuilder out = new StringBuilder(text.length());
        for (char c : text.toCharArray()) {
            int type = Character.getType(c);
            boolean separates = type == Character.LINE_SEPARATOR || type == Character.PARAGRAPH_SEPARATOR;
            if (separates || type == Character.CONTROL || type == Character.FORMAT) {
                out.append("\\u").append(HexFormat.of().toHexDigits(c));
            } else {
                out.append(c);
            }
        }
        return out.toString();
    }

    /** Returns the longest start of the UTF-8 encoding that ends with a whole character. */
    public static byte[] truncate(String text, int maxBytes) {
        byte[] bytes = text.getBytes(StandardCharsets.UTF_8);
        if (bytes.length <= maxBytes) {
            return bytes;
        }
        int end = maxBytes;
        while ((bytes[end] & 0xc0) == 0x80) {
            end--;
        }
        return Arrays.copyOf(bytes, end);
    }

    /** Formats nanoseconds as {@code 250 ms} or {@code 1.5 s}. */
    public static String duration(long nanos) {
        long millis = TimeUnit.NANOSECONDS.toMillis(nanos);
        if (millis < 1000) {
            return millis + " ms";
        }
        long tenths = millis % 1000 / 100;
        return millis / 1000 + (tenths == 0 ? "" : "." + tenths) + " s";
    }
}
