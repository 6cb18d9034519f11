package io.github.lockd.internal.util;

import static org.junit.jupiter.api.Assertions.assertNotEquals;

import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.RepeatedTest;

class OutboxTest {
    /** A task that is posted during a pause could be lost at exit. */
    @RepeatedTest(10)
    void doesNotPauseByDefault() throws Exception {
        CompletableFuture<Thread> worker = new CompletableFuture<>();
        new Outbox().post(() -> worker.complete(Thread.currentThread()));
        StackTraceElement[] frames = worker.get().getStackTrace();
        for (int i = 1; i < frames.length; i++) {
            if (frames[i].getClassName().equals(Outbox.class.getName())) {
                assertNotEquals("parkNanos", frames[i - 1].getMethodName());
            }
        }
    }
}
