package io.github.lockd.internal.config;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.concurrent.ThreadLocalRandom;

/** The facts about the running JVM from which all of its clients derive their default identity. */
final class ThisProcess {
    static final long PID = ProcessHandle.current().pid();
    static final String HOST = hostName();
    static final String PROGRAM =
            program(System.getProperty("sun.java.command", ""), System.getProperty("java.class.path", ""));

    /** Distinguishes containers that have the same host name and PID. It is empty elsewhere. */
    static final String SUFFIX = mayBeContainer(System.getProperty("os.name"), PID, pidNamespace())
            ? "-" + HexFormat.of().toHexDigits(ThreadLocalRandom.current().nextInt(), 6)
            : "";

    private static final String INITIAL_PID_NAMESPACE = "pid:[4026531836]";

    private ThisProcess() {}

    /**
     * Returns the base name of the jar, or the main class.
     *
     * @param command the jar or {@code [module/]class}, followed by the arguments without quoting
     * @param classPath the class path, which under {@code -jar} is the path of the jar
     */
    static String program(String command, String classPath) {
        boolean isJar = !classPath.isEmpty() && (command + " ").startsWith(classPath + " ");
        String main = isJar ? classPath : command.split(" ", 2)[0];
        String name = main.substring(Math.max(main.lastIndexOf('/'), main.lastIndexOf(File.separatorChar)) + 1);
        return name.isEmpty() ? "java" : name;
    }

    static boolean mayBeContainer(String os, long pid, String pidNamespace) {
        return pid == 1 || ("Linux".equals(os) && !INITIAL_PID_NAMESPACE.equals(pidNamespace));
    }

    private static String pidNamespace() {
        try {
            return Files.readSymbolicLink(Path.of("/proc/self/ns/pid")).toString();
        } catch (IOException | UnsupportedOperationException e) {
            return "";
        }
    }

    /** Avoids InetAddress.getLocalHost, which resolves the name and can block for seconds. */
    private static String hostName() {
        try {
            return new String(TextFiles.read(new File("/proc/sys/kernel/hostname")), UTF_8).strip();
        } catch (IOException e) {
            String windowsName = System.getenv("COMPUTERNAME");
            return windowsName != null ? windowsName : runHostname();
        }
    }

    private static String runHostname() {
        try (InputStream output = new ProcessBuilder("/bin/hostname").start().getInputStream()) {
            return new String(output.readAllBytes(), UTF_8).strip();
        } catch (IOException e) {
            return "unknown";
        }
    }
}
