package io.github.lockd.internal.config;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.US_ASCII;
import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import java.io.File;
import java.io.IOException;
import java.util.Locale;
import java.util.Map;

/** The environment variables that provide the defaults of settings. */
public final class Environment {
    private final Map<String, String> variables;
    private final boolean isSystem;

    private Environment(Map<String, String> variables, boolean isSystem) {
        this.variables = variables;
        this.isSystem = isSystem;
    }

    /** Returns the environment of this process. */
    public static Environment system() {
        return new Environment(System.getenv(), true);
    }

    /** Returns an environment that has only the given variables. */
    public static Environment of(Map<String, String> variables) {
        return new Environment(Map.copyOf(variables), false);
    }

    /** Returns a value without surrounding spaces and quotation marks, or null if it is blank. */
    String get(String name) {
        String value = unquote(variables.getOrDefault(name, "").strip()).strip();
        return value.isEmpty() ? null : value;
    }

    /** Returns the value of a Boolean variable, or false if it is blank. */
    boolean isTrue(String name) {
        String value = get(name);
        if (value == null) {
            return false;
        }
        return switch (value.toLowerCase(Locale.ROOT)) {
            case "true", "t", "1", "yes", "y", "on" -> true;
            case "false", "f", "0", "no", "n", "off" -> false;
            default -> throw new InvalidArgumentException(name + " must be true or false, not " + Text.quote(value));
        };
    }

    /**
     * Returns an untrimmed value, decoded as UTF-8, or "" if the variable is not set. U+FFFD
     * replaces invalid bytes.
     *
     * <p>The JDK decodes the environment with the locale's charset, which is ASCII in many
     * containers. Linux provides the original bytes.
     */
    String getUtf8(String name) {
        String value = variables.getOrDefault(name, "");
        if (!isSystem || US_ASCII.newEncoder().canEncode(value)) {
            return value;
        }
        try {
            String prefix = name + "=";
            for (String entry : new String(TextFiles.read(new File("/proc/self/environ")), ISO_8859_1).split("\0")) {
                if (entry.startsWith(prefix)) {
                    return new String(entry.substring(prefix.length()).getBytes(ISO_8859_1), UTF_8);
                }
            }
            return value;
        } catch (IOException e) {
            return value;
        }
    }

    /** Removes a pair of quotation marks, which Docker's environment files pass on unchanged. */
    static String unquote(String value) {
        boolean startsWithQuote = value.startsWith("\"") || value.startsWith("'");
        if (startsWithQuote && value.indexOf(value.charAt(0), 1) == value.length() - 1) {
            return value.substring(1, value.length() - 1);
        }
        return value;
    }
}
