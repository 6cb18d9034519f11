package io.github.lockd.internal.config;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.io.IOException;
import java.net.URISyntaxException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;

/** Tests the behavior that depends on the locale, the loaded classes or the log of a JVM. */
class ChildJvmTest {
    @TempDir
    private Path directory;

    @Test
    @EnabledOnOs(value = OS.LINUX, disabledReason = "only Linux provides the bytes of the environment")
    void decodesTheIdentityAsUtf8InAnAsciiLocale() throws Exception {
        assertTrue(run("caf\\303\\251", "-Xshare:auto").contains("name=café,"));

        String output = run("web\\377", "-Xshare:auto");
        assertTrue(output.contains("LOCKD_IDENTITY is not valid UTF-8"), output);
        assertFalse(output.contains("name=web"), output);
    }

    @Test
    void loadsNoCryptographyWithoutTls() throws Exception {
        List<String> lines = run("", "-verbose:class").lines().toList();
        assertTrue(lines.stream().anyMatch(line -> line.contains(Security.class.getName())));
        String pattern = ".* (sun\\.security\\.(ssl|jca|provider)|javax\\.crypto)\\..*";
        assertEquals(List.of(), lines.stream().filter(line -> line.matches(pattern)).toList());
    }

    @Test
    void warnsOncePerFailureOfAFile() throws Exception {
        String output = run("", "-Xshare:auto");
        assertEquals(2, output.lines().filter(line -> line.contains("cannot reload credentialFile")).count(), output);
        assertTrue(output.contains("program=" + Child.class.getName() + "]"), output);
    }

    /** Sets the variable with printf, because the JDK cannot pass on arbitrary bytes. */
    private String run(String identity, String option) throws Exception {
        return Commands.run(directory, List.of(
                "sh", "-c", "export LC_ALL=C LOCKD_IDENTITY=\"$(printf \"$0\")\"; exec \"$@\"", identity,
                Path.of(System.getProperty("java.home"), "bin", "java").toString(), option, "-XX:TieredStopAtLevel=1",
                "-cp", location(Child.class) + File.pathSeparator + location(Security.class),
                Child.class.getName(), "argument"));
    }

    private static Path location(Class<?> type) throws URISyntaxException {
        return Path.of(type.getProtectionDomain().getCodeSource().getLocation().toURI());
    }

    /** Prints the default identity, and lets a credential file disappear twice. */
    static final class Child {
        private Child() {}

        public static void main(String[] args) throws IOException, InterruptedException {
            Path file = Files.writeString(Path.of("credential"), "secret");
            SecuritySettings settings = new SecuritySettings(null, null, null, null, null, null, null, file, null);
            Security security = new Security(settings, false, Environment.system());
            for (int i = 0; i < 2; i++) {
                Files.delete(file);
                security.load();
                security.load();
                Files.writeString(file, "secret");
                security.load();
            }
            // A worker ends once it is idle. Log.flush would give up on a busy machine.
            while (Thread.getAllStackTraces().keySet().stream().anyMatch(t -> t.getName().equals("lockd-worker"))) {
                Thread.sleep(10);
            }
            System.out.writeBytes((describeIdentity() + "\n").getBytes("UTF-8"));
        }

        private static String describeIdentity() {
            try {
                return Identity.of("", "", Environment.system()).toString();
            } catch (IllegalArgumentException e) {
                return e.getMessage();
            }
        }
    }
}
