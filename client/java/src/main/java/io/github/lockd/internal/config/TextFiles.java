package io.github.lockd.internal.config;

import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.io.File;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.util.Arrays;

/** Reads small text files. It uses streams, because an interrupt would close a channel. */
final class TextFiles {
    static final int MAX_SIZE = 1 << 20;

    private TextFiles() {}

    /** Returns the content of a file without a byte order mark. It converts UTF-16 to UTF-8. */
    static byte[] read(File file) throws IOException {
        ByteArrayOutputStream content = new ByteArrayOutputStream();
        try (InputStream in = new FileInputStream(file)) {
            // FileInputStream.readNBytes seeks in some JDKs, which fails on a pipe.
            byte[] buffer = new byte[8192];
            for (int count = in.read(buffer); count >= 0; count = in.read(buffer)) {
                content.write(buffer, 0, count);
                if (content.size() > MAX_SIZE) {
                    throw new IOException("the file is larger than " + MAX_SIZE + " bytes");
                }
            }
        }
        byte[] bytes = content.toByteArray();
        if (startsWith(bytes, 0xff, 0xfe) || startsWith(bytes, 0xfe, 0xff)) {
            return new String(bytes, UTF_16).getBytes(UTF_8);
        }
        return startsWith(bytes, 0xef, 0xbb, 0xbf) ? Arrays.copyOfRange(bytes, 3, bytes.length) : bytes;
    }

    private static boolean startsWith(byte[] bytes, int... prefix) {
        for (int i = 0; i < prefix.length; i++) {
            if (i == bytes.length || bytes[i] != (byte) prefix[i]) {
                return false;
            }
        }
        return true;
    }
}
