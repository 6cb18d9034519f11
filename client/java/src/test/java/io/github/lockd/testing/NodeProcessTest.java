package io.github.lockd.testing;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.LockdClient;
import java.io.File;
import java.io.IOException;
import java.net.URISyntaxException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class NodeProcessTest {
    @TempDir
    Path dir;

    @Test
    void reportsAMissingBinary() {
        Path missing = dir.resolve("missing");
        assertStartFails(missing, "cannot run LOCKD_BINARY=" + missing + " (run \"go install");
    }

    @Test
    void reportsTheLogOfANodeThatFails() throws Exception {
        assertStartFails(script("echo out of luck >&2; exit 3"), "exited with status 3; its log:\nout of luck");
    }

    @Test
    void runsFromThePathWithoutJUnitAndEndsWithTheJvm() throws Exception {
        // The wrapper passes a named pipe to the node. Its reader ends when the node does.
        String binary = System.getenv().getOrDefault("LOCKD_BINARY", "lockd");
        Path exit = dir.resolve("exit");
        run("mkfifo", exit.toString());
        script("exec 3>'" + exit + "'; PATH='" + System.getenv("PATH") + "' exec '" + binary + "' \"$@\"");
        ProcessBuilder jvm = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
                "-cp", locationOf(LockdNode.class) + File.pathSeparator + locationOf(getClass()),
                Application.class.getName());
        jvm.environment().remove("LOCKD_BINARY");
        jvm.environment().putAll(Map.of("PATH", dir.toString(), "LOCKD_TLS", "true", "LOCKD_CACERT", "missing",
                "LOCKD_CREDENTIAL_FILE", "missing", "LOCKD_CONFIG", "missing"));
        Process process = jvm.redirectErrorStream(true).start();
        Process reader = new ProcessBuilder("cat", exit.toString()).start();
        try {
            assertEquals("done", new String(process.getInputStream().readAllBytes()).strip());
            assertEquals(0, reader.waitFor());
        } finally {
            process.destroyForcibly();
            reader.destroyForcibly();
        }
    }

    /** Uses a node from another thread, and halts without closing it. */
    static final class Application {
        public static void main(String[] args) throws Exception {
            LockdNode node = LockdNode.start();
            node.hold("a");
            FutureTask<LockdClient> create = new FutureTask<>(LockdClient::create);
            new Thread(create).start();
            create.get().inspect("a").orElseThrow();
            node.clientBuilder().build().inspect("a").orElseThrow();
            System.out.println("done");
            Runtime.getRuntime().halt(0);
        }
    }

    /** Copies the script, because a file that a concurrent fork has open for writing cannot run. */
    private Path script(String body) throws IOException, InterruptedException {
        Path source = Files.writeString(dir.resolve("source"), "#!/bin/sh\n" + body + "\n");
        Path script = dir.resolve("lockd");
        run("install", source.toString(), script.toString());
        return script;
    }

    private static void run(String... command) throws IOException, InterruptedException {
        assertEquals(0, new ProcessBuilder(command).start().waitFor());
    }

    private static Path locationOf(Class<?> type) throws URISyntaxException {
        return Path.of(type.getProtectionDomain().getCodeSource().getLocation().toURI());
    }

    private static void assertStartFails(Path binary, String expected) {
        String message = assertThrows(IllegalStateException.class, () -> LockdNode.start(binary.toString()))
                .getMessage();
        assertTrue(message.contains(expected), message);
    }
}
