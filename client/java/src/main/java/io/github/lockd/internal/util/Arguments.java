package io.github.lockd.internal.util;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Locale;
import java.util.Objects;
import java.util.concurrent.TimeUnit;

/** Validates the arguments of public methods, and throws {@link IllegalArgumentException}. */
public final class Arguments {
    /** The maximum of a wait, a lease's TTL and a minimum hold time. */
    public static final Duration MAX_DURATION = Duration.ofDays(30);

    private static final int MAX_NAME_SIZE = 512;

    private Arguments() {}

    /** Returns a valid lock name. */
    public static String name(String name) {
        if (prefix(name).isEmpty()) {
            throw new InvalidArgumentException("invalid lock name: must not be empty");
        }
        return name;
    }

    /** Returns a valid start of a lock name. */
    public static String prefix(String prefix) {
        text("lock name", prefix, MAX_NAME_SIZE);
        for (int i = 0; i < prefix.length(); i += Character.charCount(prefix.codePointAt(i))) {
            int type = Character.getType(prefix.codePointAt(i));
            // UTF-8 would turn an unpaired surrogate into "?", and so name another lock.
            if (type == Character.CONTROL || type == Character.SURROGATE) {
                throw new InvalidArgumentException(
                        "invalid lock name " + Text.quote(prefix) + ": has a control character or is not Unicode");
            }
        }
        return prefix;
    }

    /** Returns a text whose UTF-8 encoding has at most {@code maxBytes} bytes. */
    public static String text(String label, String text, int maxBytes) {
        Objects.requireNonNull(text, label);
        if (text.length() > maxBytes || text.getBytes(StandardCharsets.UTF_8).length > maxBytes) {
            throw new InvalidArgumentException("invalid " + label + ": longer than " + maxBytes + " bytes");
        }
        return text;
    }

    /** Returns a fencing token, which is not negative. */
    public static long token(long token) {
        if (token < 0) {
            throw new InvalidArgumentException("invalid token " + token + ": must not be negative");
        }
        return token;
    }

    /** Returns a number from {@code min} to {@code max}. */
    public static int inRange(String label, int value, int min, int max) {
        if (value < min || value > max) {
            throw outOfRange(label, value, min, max);
        }
        return value;
    }

    /** Returns a duration from {@code min} to {@code max} in nanoseconds. */
    public static long nanos(String label, Duration value, Duration min, Duration max) {
        Objects.requireNonNull(value, label);
        if (value.compareTo(min) < 0 || value.compareTo(max) > 0) {
            throw outOfRange(label, format(value), format(min), format(max));
        }
        return value.toNanos();
    }

    /** Returns a positive duration in nanoseconds, up to {@link Clock#FOREVER}. */
    public static long positive(String label, Duration value) {
        long nanos = timeout(Objects.requireNonNull(value, label));
        if (nanos == 0) {
            throw new InvalidArgumentException("invalid " + label + " " + format(value) + ": must be positive");
        }
        return nanos;
    }

    /** Turns {@code PT1M30S} into {@code 1m30s}. */
    public static String format(Duration duration) {
        return duration.toString().substring("PT".length()).toLowerCase(Locale.ROOT);
    }

    /** Returns the TTL of a lease in nanoseconds. */
    public static long leaseTtl(Duration ttl) {
        return nanos("lease TTL", ttl, Duration.ofMillis(1), MAX_DURATION);
    }

    /** Returns a timeout in nanoseconds. As in the JDK, a negative timeout means zero. */
    public static long timeout(Duration timeout) {
        return Math.max(0, TimeUnit.NANOSECONDS.convert(timeout));
    }

    private static IllegalArgumentException outOfRange(String label, Object value, Object min, Object max) {
        return new InvalidArgumentException("invalid " + label + " " + value + ": must be from " + min + " to " + max);
    }
}
