package io.github.lockd.internal.util;

/**
 * Logs to the {@link System.Logger} {@code io.github.lockd}. A handler that blocks delays no
 * caller.
 */
public final class Log {
    private static final Outbox OUTBOX = new Outbox();

    private Log() {}

    /** Logs a warning. */
    public static void warn(String message) {
        log(System.Logger.Level.WARNING, message, null);
    }

    /** Logs a warning with a stack trace. */
    public static void warn(String message, Throwable cause) {
        log(System.Logger.Level.WARNING, message, cause);
    }

    /** Logs an informational message. */
    public static void info(String message) {
        log(System.Logger.Level.INFO, message, null);
    }

    /** Logs a message for debugging. */
    public static void debug(String message) {
        log(System.Logger.Level.DEBUG, message, null);
    }

    /** Waits briefly for the queued messages, which an exiting JVM would drop. */
    public static void flush() {
        OUTBOX.flush();
    }

    private static void log(System.Logger.Level level, String message, Throwable cause) {
        OUTBOX.post(() -> write(level, message, cause));
    }

    /** The JDK's default backend removes its handlers as soon as the JVM starts to exit. */
    private static boolean hasLoggingStopped() {
        return Jvm.isExiting()
                && "java.logging".equals(System.LoggerFinder.getLoggerFinder().getClass().getModule().getName());
    }

    private static void write(System.Logger.Level level, String message, Throwable cause) {
        try {
            if (level == System.Logger.Level.WARNING && hasLoggingStopped()) {
                System.err.println("WARNING: lockd: " + Text.escape(cause == null ? message : message + ": " + cause));
            } else {
                System.getLogger("io.github.lockd").log(level, Text.escape(message), cause);
            }
        } catch (RuntimeException e) {
            e.printStackTrace(); // logging the failure would fail again
        }
    }
}
