package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests that closing a client or ending the JVM frees no lock under running work. */
@ExtendWith(LockdExtension.class)
class ShutdownTest {
    @Test
    void jvmExitsAndReleasesNothing(LockdNode node) throws Exception {
        Process child = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"), Child.class.getName(),
                node.endpoint()).redirectErrorStream(true).start();
        try {
            assertEquals(0, child.waitFor(), new String(child.getInputStream().readAllBytes(), StandardCharsets.UTF_8));
        } finally {
            child.destroyForcibly();
        }
        assertFalse(Fixtures.isFree(node, "a"));
    }

    @Test
    void closeWaitsForARunningTask(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
        CompletableFuture<Void> entered = new CompletableFuture<>();
        Future<Boolean> task = Fixtures.Background.start(() -> client.getLock("a").callWithLock(hold -> {
            entered.complete(null);
            assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
            // The wait exceeds the time that a hold without a task has.
            return assertThrows(NotAcquiredException.class,
                    () -> node.hold("a", lock -> lock.maxWait(Duration.ofMillis(1500)))) != null;
        }));
        entered.get();
        client.close();
        assertTrue(Fixtures.isFree(node, "a"));
        LockLostException loss = Fixtures.failure(LockLostException.class, task);
        assertEquals(LockLostException.Reason.CLOSED, loss.reason());
        assertArrayEquals(new Throwable[0], loss.getSuppressed());
    }

    @Test
    void closeInsideATaskFreesTheLockAfterTheTask(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
        AtomicBoolean wasKept = new AtomicBoolean();
        assertThrows(LockLostException.class, () -> client.getLock("a").withLock(hold -> {
            client.close();
            assertFalse(hold.isHeld());
            NamedLock rival = node.otherClient().getLock("a").maxWait(Duration.ofMillis(1500));
            wasKept.set(rival.acquireAsync().handle((next, error) -> next == null).join());
        }));
        assertTrue(wasKept.get());
        Fixtures.awaitLock(node, "a", 0, 0);
    }

    @Test
    void closeLeavesTheLockOfAStuckTaskToExpire(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).timeout(Duration.ofSeconds(1)).build();
        CompletableFuture<Hold> entered = new CompletableFuture<>();
        client.getLock("a").withLockAsync(hold -> {
            entered.complete(hold);
            return new CompletableFuture<>();
        });
        Hold hold = entered.get();
        client.close();
        assertFalse(hold.isHeld());
        assertEquals(TokenStatus.VALID, node.otherClient().checkToken("a", hold.token()));
    }

    @Test
    void callsAfterCloseFailClearlyAndCleanupDoesNot(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().build();
        Hold hold = client.getLock("a").acquire();
        EventStream<LockEvent> events = client.watch(Watch.lock("b"));
        Thread.currentThread().interrupt();
        client.close();
        assertTrue(Thread.interrupted());
        assertTrue(Fixtures.isFree(node, "a"));
        hold.close();
        client.close();
        assertThrows(ClientClosedException.class, events::take);
        assertThrows(ClientClosedException.class, client.getLock("a")::acquire);
        assertThrows(ClientClosedException.class, () -> client.watch(Watch.lock("b")));
        Fixtures.failure(ClientClosedException.class, client.inspectAsync("a"));
    }

    /** Returns from main while its client is open. */
    static final class Child {
        private Child() {}

        public static void main(String[] args) throws InterruptedException {
            LockdClient client = LockdClient.builder().endpoints(args[0]).ttl(Fixtures.LONG).build();
            client.watch(Watch.lock("a"));
            client.getLock("a").acquireAsync().join();
        }
    }
}
