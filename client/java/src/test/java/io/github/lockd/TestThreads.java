package io.github.lockd;

import java.util.concurrent.ThreadFactory;

/** Creates virtual threads if the JVM has them, and otherwise daemon threads. */
public final class TestThreads {
    private static final int FIRST_VERSION_WITH_VIRTUAL_THREADS = 21;

    private TestThreads() {}

    public static ThreadFactory factory() {
        if (Runtime.version().feature() < FIRST_VERSION_WITH_VIRTUAL_THREADS) {
            return task -> {
                Thread thread = new Thread(task);
                thread.setDaemon(true);
                return thread;
            };
        }
        try {
            Object builder = Thread.class.getMethod("ofVirtual").invoke(null);
            return (ThreadFactory) Class.forName("java.lang.Thread$Builder").getMethod("factory").invoke(builder);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }
}
