package io.github.lockd.internal.util;

import java.util.Arrays;

/** Reports the progress of the JVM's exit. */
public final class Jvm {
    private static final Thread UNREGISTERED_HOOK = Threads.daemon("lockd-unstarted", () -> {});

    private Jvm() {}

    /** Returns whether the JVM has begun to run its shutdown hooks. */
    public static boolean isExiting() {
        return !removeHook(UNREGISTERED_HOOK);
    }

    /** Removes a shutdown hook, and returns false if the hooks have started. */
    public static boolean removeHook(Thread hook) {
        try {
            Runtime.getRuntime().removeShutdownHook(hook);
            return true;
        } catch (IllegalStateException | SecurityException e) {
            return e instanceof SecurityException;
        }
    }

    /** Returns whether a thread is inside {@link System#exit}, which never returns. */
    public static boolean hasCalledExit(Thread thread) {
        return isExiting() && Arrays.stream(thread.getStackTrace()).anyMatch(frame ->
                frame.getClassName().equals(Runtime.class.getName()) && frame.getMethodName().equals("exit"));
    }
}
