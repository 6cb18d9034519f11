package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;

/** Helpers for tests that run against a node. JUnit's timeout ends a wait that never succeeds. */
final class Fixtures {
    /** A TTL that outlasts a test, so that expiry cannot hide a leaked lock. */
    static final Duration LONG = Duration.ofMinutes(10);
    /** A TTL for tests that wait for expiry. */
    static final Duration SHORT = Duration.ofSeconds(3);

    private Fixtures() {}

    static void await(Callable<Boolean> condition) throws Exception {
        while (!condition.call()) {
            Thread.sleep(5);
        }
    }

    /** Waits until a lock has the given numbers of holders and waiters. */
    static void awaitLock(LockdNode node, String name, int holders, int waiters) throws Exception {
        await(() -> node.otherClient().inspect(name).map(LockInfo::summary)
                .map(lock -> lock.holderCount() == holders && lock.waiterCount() == waiters)
                .orElse(holders + waiters == 0));
    }

    static boolean isFree(LockdNode node, String name) throws InterruptedException {
        return node.otherClient().inspect(name).map(lock -> lock.holders().isEmpty()).orElse(true);
    }

    /** Checks that a lock stays held for a while. */
    static void assertKept(LockdNode node, String name) {
        assertThrows(NotAcquiredException.class, () -> node.hold(name, lock -> lock.maxWait(Duration.ofSeconds(1))));
    }

    /** Waits for a lock, and returns the outcome of its previous hold. */
    static WorkResult.Outcome previousOutcome(LockdNode node, String name) {
        return node.hold(name, lock -> lock.maxWait(Duration.ofSeconds(30))).previous().result().outcome();
    }

    static void sleepUntilInterrupted() throws InterruptedException {
        new CountDownLatch(1).await();
    }

    /** Returns the exception with which a future fails. */
    static <E extends Throwable> E failure(Class<E> type, Future<?> future) {
        return assertInstanceOf(type, assertThrows(ExecutionException.class, future::get).getCause());
    }

    /** A task on its own thread, which is virtual if the JVM has virtual threads. */
    static final class Background<T> extends FutureTask<T> {
        private final Thread thread = TestThreads.factory().newThread(this);

        private Background(Callable<T> task) {
            super(task);
        }

        static <T> Background<T> start(Callable<T> task) {
            Background<T> started = new Background<>(task);
            started.thread.start();
            return started;
        }

        void interrupt() {
            thread.interrupt();
        }
    }
}
