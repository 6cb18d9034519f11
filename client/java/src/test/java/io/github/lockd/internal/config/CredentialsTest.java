package io.github.lockd.internal.config;

import static io.github.lockd.internal.config.Securities.assertInvalid;
import static io.github.lockd.internal.config.Securities.withCredentialFile;
import static java.nio.charset.StandardCharsets.UTF_16BE;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.charset.Charset;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class CredentialsTest {
    @TempDir
    private Path directory;

    @Test
    void ignoresByteOrderMarksAndSurroundingSpace() throws IOException {
        for (Charset charset : List.of(UTF_8, UTF_16LE, UTF_16BE)) {
            byte[] content = (Character.toString(0xfeff) + " a sécret\t\r\n").getBytes(charset);
            assertArrayEquals("a sécret".getBytes(UTF_8), read(content));
        }
    }

    @Test
    void preservesBytesThatAreNotText() throws IOException {
        byte[] content = {0, (byte) 0xff, ' ', (byte) 0x85};
        assertArrayEquals(content, read(content));
    }

    @Test
    void limitsTheSizeWithoutQuotingTheSecret() throws IOException {
        assertEquals(8192, read(("s".repeat(8192) + "\n").getBytes(UTF_8)).length);
        String message = assertInvalid(() -> read("s".repeat(8193).getBytes(UTF_8)), "credentialFile", "8192");
        assertFalse(message.contains("ssss"));
    }

    @Test
    void rejectsABlankFile() {
        assertInvalid(() -> read("\r\n".getBytes(UTF_8)), "credentialFile", "is empty");
    }

    private byte[] read(byte[] content) throws IOException {
        return withCredentialFile(Files.write(directory.resolve("credential"), content)).current().credential();
    }
}
