package io.github.lockd;

import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Text;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;

/** The immutable data that a holder publishes with its lock, up to 64 KiB. */
public final class Value {
    /** The value of a hold that has none. */
    public static final Value EMPTY = new Value(new byte[0]);

    private static final int MAX_SIZE = 65_536;

    private final byte[] bytes;

    private Value(byte[] bytes) {
        this.bytes = bytes;
    }

    /** Returns a value with a copy of the bytes. */
    public static Value of(byte[] bytes) {
        Arguments.inRange("value size", bytes.length, 0, MAX_SIZE);
        return new Value(bytes.clone());
    }

    /** Returns a value with the UTF-8 encoding of the text. */
    public static Value of(String text) {
        return of(text.getBytes(StandardCharsets.UTF_8));
    }

    /** Returns a copy of the bytes. */
    public byte[] bytes() {
        return bytes.clone();
    }

    /** Returns the bytes, decoded as UTF-8. */
    public String text() {
        return new String(bytes, StandardCharsets.UTF_8);
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Value value && Arrays.equals(bytes, value.bytes);
    }

    @Override
    public int hashCode() {
        return Arrays.hashCode(bytes);
    }

    /** Returns the text in quotes, with control characters escaped. */
    @Override
    public String toString() {
        return Text.quote(text());
    }
}
