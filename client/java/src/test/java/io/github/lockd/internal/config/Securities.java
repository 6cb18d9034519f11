package io.github.lockd.internal.config;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.Map;
import org.junit.jupiter.api.function.Executable;

/** Creates {@link Security} objects and checks their errors. */
final class Securities {
    private Securities() {}

    static Security of(SecuritySettings settings) {
        return new Security(settings, false, Environment.of(Map.of()));
    }

    static Security withFiles(Path ca, Path certificate, Path key) {
        return of(new SecuritySettings(null, null, ca, certificate, key, null, null, null, null));
    }

    static Security withCredentialFile(Path file) {
        return of(new SecuritySettings(null, null, null, null, null, null, null, file, null));
    }

    /** Asserts that an action is rejected with all the given phrases, and returns the message. */
    static String assertInvalid(Executable action, String... phrases) {
        String message = assertThrows(IllegalArgumentException.class, action).getMessage();
        for (String phrase : phrases) {
            assertTrue(message.contains(phrase), message);
        }
        return message;
    }
}
