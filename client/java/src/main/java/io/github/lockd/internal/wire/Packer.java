package io.github.lockd.internal.wire;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.List;
import java.util.UUID;

/**
 * Encodes MessagePack values. A {@code Long} is unsigned, and a {@code List} or array is an array.
 */
final class Packer {
    private static final int LENGTH_SIZE = Integer.BYTES;

    private ByteBuffer out = ByteBuffer.allocate(256);

    private Packer() {}

    /** Returns the encoding of an array. */
    static byte[] pack(Object... fields) {
        Packer packer = new Packer();
        packer.write(fields);
        return packer.toBytes();
    }

    /** Returns a frame with a length, a type and a body. */
    static byte[] frame(int type, Object... fields) {
        Packer packer = new Packer();
        packer.out.putInt(0).put((byte) type);
        packer.write(fields);
        packer.out.putInt(0, packer.out.position() - LENGTH_SIZE);
        return packer.toBytes();
    }

    private byte[] toBytes() {
        return Arrays.copyOf(out.array(), out.position());
    }

    private void write(Object value) {
        reserve(2 + 2 * Long.BYTES);
        if (value == null) {
            out.put((byte) 0xc0);
        } else if (value instanceof Number number) {
            writeNumber(number.longValue());
        } else if (value instanceof Boolean flag) {
            out.put((byte) (flag ? 0xc3 : 0xc2));
        } else if (value instanceof UUID id) {
            out.put((byte) 0xc4).put((byte) 16);
            out.putLong(id.getMostSignificantBits()).putLong(id.getLeastSignificantBits());
        } else if (value instanceof String text) {
            writeString(text.getBytes(StandardCharsets.UTF_8));
        } else if (value instanceof byte[] bytes) {
            writeBytes(0xc4, bytes);
        } else {
            writeArray(value instanceof List<?> list ? list.toArray() : (Object[]) value);
        }
    }

    private void writeNumber(long number) {
        if (number >>> 7 == 0) {
            out.put((byte) number);
        } else if (number >>> 32 == 0) {
            writeSized(0xcc, number);
        } else {
            out.put((byte) 0xcf).putLong(number);
        }
    }

    private void writeString(byte[] utf8) {
        if (utf8.length < 32) {
            reserve(1 + utf8.length);
            out.put((byte) (0xa0 | utf8.length)).put(utf8);
        } else {
            writeBytes(0xd9, utf8);
        }
    }

    private void writeBytes(int format8, byte[] bytes) {
        writeSized(format8, bytes.length);
        reserve(bytes.length);
        out.put(bytes);
    }

    /**
     * Writes a number in the shortest of three consecutive formats, which have 8, 16 and 32 bits.
     */
    private void writeSized(int format8, long number) {
        if (number >>> 8 == 0) {
            out.put((byte) format8).put((byte) number);
        } else if (number >>> 16 == 0) {
            out.put((byte) (format8 + 1)).putShort((short) number);
        } else {
            out.put((byte) (format8 + 2)).putInt((int) number);
        }
    }

    private void writeArray(Object[] elements) {
        if (elements.length < 16) {
            out.put((byte) (0x90 | elements.length));
        } else {
            out.put((byte) 0xdc).putShort((short) elements.length); // no request has a longer array
        }
        for (Object element : elements) {
            write(element);
        }
    }

    private void reserve(int size) {
        if (out.remaining() < size) {
            out = ByteBuffer.allocate(2 * (out.position() + size)).put(out.flip());
        }
    }
}
