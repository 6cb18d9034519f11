package io.github.lockd.internal.wire;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;

/**
 * Decodes MessagePack into {@code Long}, {@code Boolean}, {@code String}, {@code byte[]} and
 * arrays.
 */
final class Unpacker {
    /** Stands for a value of a type that only the fields of a later version can have. */
    private static final Object OTHER = new Object();
    private static final int MAX_DEPTH = 8;

    private final ByteBuffer in;

    private Unpacker(ByteBuffer in) {
        this.in = in;
    }

    /** Decodes the single value that fills the buffer. */
    static Object unpack(ByteBuffer in) throws MalformedException {
        Object value = new Unpacker(in).read(0);
        if (in.hasRemaining()) {
            throw new MalformedException("trailing bytes");
        }
        return value;
    }

    private Object read(int depth) throws MalformedException {
        int format = (int) unsigned(1);
        if (format < 0x80) {
            return (long) format;
        } else if (format < 0x90) {
            return skipMap(format & 0x0f, depth);
        } else if (format < 0xa0) {
            return array(format & 0x0f, depth);
        } else if (format < 0xc0) {
            return string(format & 0x1f);
        } else if (format >= 0xe0) {
            return OTHER;
        }
        return switch (format) {
            case 0xc0 -> null;
            case 0xc2, 0xc3 -> format == 0xc3;
            case 0xc4, 0xc5, 0xc6 -> bytes(unsigned(1 << (format - 0xc4)));
            case 0xc7, 0xc8, 0xc9 -> skip(1 + unsigned(1 << (format - 0xc7)));
            case 0xca, 0xcb -> skip(4 << (format - 0xca));
            case 0xcc, 0xcd, 0xce, 0xcf -> unsigned(1 << (format - 0xcc));
            case 0xd0, 0xd1, 0xd2, 0xd3 -> signed(1 << (format - 0xd0));
            case 0xd4, 0xd5, 0xd6, 0xd7, 0xd8 -> skip(1 + (1 << (format - 0xd4)));
            case 0xd9, 0xda, 0xdb -> string(unsigned(1 << (format - 0xd9)));
            case 0xdc, 0xdd -> array(unsigned(2 << (format - 0xdc)), depth);
            case 0xde, 0xdf -> skipMap(unsigned(2 << (format - 0xde)), depth);
            default -> throw new MalformedException("unknown MessagePack format");
        };
    }

    private long unsigned(int size) throws MalformedException {
        long number = 0;
        for (int i = available(size); i > 0; i--) {
            number = number << 8 | Byte.toUnsignedInt(in.get());
        }
        return number;
    }

    private Object signed(int size) throws MalformedException {
        long number = unsigned(size);
        return number >>> (8 * size - 1) == 0 ? number : OTHER;
    }

    private byte[] bytes(long size) throws MalformedException {
        byte[] bytes = new byte[available(size)];
        in.get(bytes);
        return bytes;
    }

    private String string(long size) throws MalformedException {
        return size == 0 ? "" : new String(bytes(size), StandardCharsets.UTF_8);
    }

    private Object[] array(long length, int depth) throws MalformedException {
        if (depth == MAX_DEPTH) {
            throw new MalformedException("nested too deeply");
        }
        Object[] elements = new Object[available(length)]; // each element has at least one byte
        for (int i = 0; i < elements.length; i++) {
            elements[i] = read(depth + 1);
        }
        return elements;
    }

    private Object skipMap(long entries, int depth) throws MalformedException {
        array(2 * entries, depth);
        return OTHER;
    }

    private Object skip(long size) throws MalformedException {
        in.position(in.position() + available(size));
        return OTHER;
    }

    private int available(long size) throws MalformedException {
        if (size > in.remaining()) {
            throw new MalformedException("truncated");
        }
        return (int) size;
    }
}
