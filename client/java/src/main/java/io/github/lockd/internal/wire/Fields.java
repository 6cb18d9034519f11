package io.github.lockd.internal.wire;

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.UUID;

/** Reads the fields of a struct in order. Optional fields that are missing read as zero values. */
final class Fields {
    private static final Object[] NONE = {};
    private static final byte[] NO_BYTES = {};

    private final Object[] values;
    private int next;

    private Fields(Object[] values) {
        this.values = values;
    }

    /** Returns the fields of a decoded struct that has at least {@code required} of them. */
    static Fields of(Object struct, int required) throws MalformedException {
        Object[] values = cast(struct, Object[].class);
        if (values.length < required) {
            throw new MalformedException("too few fields");
        }
        return new Fields(values);
    }

    boolean hasNext() {
        return next < values.length;
    }

    Fields skip(int count) {
        next += count;
        return this;
    }

    /** Reads a number of up to 64 bits, which the caller may only compare for equality. */
    long bits() throws MalformedException {
        return next(Long.class, 0L);
    }

    /** Reads a number of up to 63 bits. */
    long number() throws MalformedException {
        long number = bits();
        if (number < 0) {
            throw new MalformedException("number out of range");
        }
        return number;
    }

    int smallNumber() throws MalformedException {
        return (int) Math.min(number(), Integer.MAX_VALUE);
    }

    Duration duration() throws MalformedException {
        return Duration.ofNanos(number());
    }

    /**
     * Reads an enumeration whose wire values are its ordinals. Others read as its first constant.
     */
    <E extends Enum<E>> E constant(E[] constants) throws MalformedException {
        int ordinal = smallNumber();
        return constants[ordinal < constants.length ? ordinal : 0];
    }

    boolean flag() throws MalformedException {
        return next(Boolean.class, false);
    }

    String string() throws MalformedException {
        return next(String.class, "");
    }

    byte[] bytes() throws MalformedException {
        return skipNil() ? NO_BYTES : next(byte[].class, NO_BYTES);
    }

    UUID id() throws MalformedException {
        ByteBuffer id = ByteBuffer.wrap(bytes());
        if (id.remaining() != 16) {
            throw new MalformedException("an ID must have 16 bytes");
        }
        return new UUID(id.getLong(), id.getLong());
    }

    Fields struct(int required) throws MalformedException {
        return hasNext() ? of(values[next++], required) : new Fields(NONE);
    }

    /** Reads a list. The reader consumes one element in each call. */
    <T> List<T> list(Reader<T> reader) throws MalformedException {
        if (skipNil()) {
            return List.of();
        }
        List<T> list = new ArrayList<>();
        Fields elements = struct(0);
        while (elements.hasNext()) {
            list.add(reader.read(elements));
        }
        return Collections.unmodifiableList(list);
    }

    private boolean skipNil() {
        boolean isNil = hasNext() && values[next] == null;
        if (isNil) {
            next++;
        }
        return isNil;
    }

    private <T> T next(Class<T> type, T zero) throws MalformedException {
        return hasNext() ? cast(values[next++], type) : zero;
    }

    private static <T> T cast(Object value, Class<T> type) throws MalformedException {
        if (!type.isInstance(value)) {
            throw new MalformedException("a field has the wrong type");
        }
        return type.cast(value);
    }

    /** Reads a value from the next fields. */
    interface Reader<T> {
        T read(Fields in) throws MalformedException;
    }
}
