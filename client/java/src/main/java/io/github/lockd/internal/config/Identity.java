package io.github.lockd.internal.config;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;

/**
 * The description of a client for operators. See "Metadata" in client/README.md.
 *
 * @param name the identity that is shown as the holder of the client's locks
 * @param host the host name
 * @param pid the process ID
 * @param program the name of the application
 */
public record Identity(String name, String host, long pid, String program) {
    /** The maximum size of the name, in bytes of UTF-8. */
    public static final int MAX_NAME_SIZE = 1024;

    /** The maximum size of the program, in bytes of UTF-8. */
    public static final int MAX_PROGRAM_SIZE = 256;

    private static final int MAX_HOST_SIZE = 256;
    private static final String VARIABLE = "LOCKD_IDENTITY";
    private static final char REPLACEMENT_CHARACTER = 0xfffd;

    /** Returns the identity of this process. An empty name or program selects the default. */
    public static Identity of(String name, String program, Environment environment) {
        String host = truncate(ThisProcess.HOST, MAX_HOST_SIZE);
        String chosen = name.isEmpty() ? readVariable(environment) : name;
        return new Identity(
                chosen.isEmpty() ? host + ":" + ThisProcess.PID + ThisProcess.SUFFIX : chosen,
                host,
                ThisProcess.PID,
                program.isEmpty() ? truncate(ThisProcess.PROGRAM, MAX_PROGRAM_SIZE) : program);
    }

    private static String truncate(String text, int size) {
        return new String(Text.truncate(text, size), UTF_8);
    }

    /** Returns the variable without surrounding white space, and throws if it is invalid. */
    private static String readVariable(Environment environment) {
        String value = environment.getUtf8(VARIABLE).strip();
        String problem = findProblem(value);
        if (problem != null) {
            throw new InvalidArgumentException(VARIABLE + " " + problem + " (correct it, or unset it for the default)");
        }
        return value;
    }

    private static String findProblem(String value) {
        for (char c : value.toCharArray()) {
            if (c == REPLACEMENT_CHARACTER) {
                return "is not valid UTF-8";
            }
            if (Character.isISOControl(c)) {
                return "contains a control character";
            }
        }
        return value.getBytes(UTF_8).length > MAX_NAME_SIZE ? "is longer than " + MAX_NAME_SIZE + " bytes" : null;
    }
}
