package io.github.lockd.internal.config;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Path;
import java.util.List;

/** Runs external programs for tests. */
final class Commands {
    private Commands() {}

    /** Returns a command without the LOCKD_* variables of the test. */
    static ProcessBuilder prepare(Path directory, List<String> command) {
        ProcessBuilder builder = new ProcessBuilder(command).directory(directory.toFile()).redirectErrorStream(true);
        builder.environment().keySet().removeIf(name -> name.startsWith("LOCKD_"));
        return builder;
    }

    /** Runs a command that must succeed, and returns its output. */
    static String run(Path directory, List<String> command) throws IOException, InterruptedException {
        Process process = prepare(directory, command).start();
        try {
            process.getOutputStream().close();
            String output = new String(process.getInputStream().readAllBytes(), UTF_8);
            assertEquals(0, process.waitFor(), command + ": " + output);
            return output;
        } finally {
            process.destroyForcibly();
        }
    }
}
